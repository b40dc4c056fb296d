"""The page blames the right change, and its next steps work."""

import json
import os
import re
import signal
import subprocess

from playwright.sync_api import expect
from serve import COMMAND_TOKEN, TYPES, ServeTest


class AdviceTest(ServeTest):
    def entries(self):
        return self.page.locator(".entry")

    def start_with_nodes(self):
        self.start()
        self.join("edge-1", "edge-2")
        self.wait_for_acks(2)

    def test_a_revert_leaves_each_change_with_its_entry_also_after_a_restart(self):
        self.start()
        for clusters in [("web", "b"), ("web", "b", "c"), ("web", "b")]:
            self.publish(*clusters)
        self.server.process.terminate()
        self.server.process.wait()
        self.server.start()
        self.open_group()
        expect(self.entries().locator("b")).to_contain_text(
            ["Removed cluster c", "Added cluster c", "Added cluster b", "No earlier configuration"]
        )
        for position, change in [(1, "added cluster c"), (2, "added cluster b"), (0, "removed cluster c")]:
            self.entries().nth(position).click()
            expect(self.page.locator(".selection .fields header")).to_have_text([change])
            expect(self.page.locator(".entry[aria-current]")).to_have_count(1)

        command = [os.environ["PORTOLAN_BIN"], "history", "edge", f"--url={self.server.address}"]
        table = subprocess.check_output(command, text=True, env={"PORTOLAN_TOKEN": COMMAND_TOKEN})
        rows = table.splitlines()[1:4]
        self.assertEqual(rows[0].split()[0], rows[2].split()[0])
        self.assertEqual(["1 removed" in rows[0], "1 added" in rows[1], "1 added" in rows[2]], [True] * 3, table)

    def test_the_diff_of_a_release_does_not_depend_on_the_selected_entry(self):
        self.start_with_nodes()
        self.publish("web", "cart")
        self.wait_for_acks(2)
        self.publish("web", "cart", "outage")
        self.open_group()
        expect(self.entries()).to_have_count(3)
        self.entries().nth(1).click()
        self.server.roll_back()
        expect(self.cards).to_contain_text("Review its diff below")
        expect(self.cards.locator(".fields header")).to_have_text(["added cluster outage"])
        self.publish("web", "cart", "fixed")
        expect(self.cards.locator(".fields header")).to_have_text(["added cluster fixed"])

    def test_a_proxy_that_leaves_without_a_change_is_named(self):
        self.start_with_nodes()
        frozen = self.join("edge-3")
        self.wait_for_acks(3)
        frozen.process.send_signal(signal.SIGSTOP)
        self.publish("web", "cart")
        self.open()
        updating = self.page.locator("#node-list .row", has_text="Updating")
        expect(updating).to_contain_text(["edge-3"])
        # Any pod that stops can have a shorter lag. The end of the process stands for the keepalive timeout.
        expect(updating.locator("time")).to_have_text(re.compile(r"^([3-9]|\d\d) s"))
        frozen.process.kill()
        expect(self.page.locator("#headline")).to_have_text("2 of 3 on the latest; 1 left without a change")
        self.go_to("Groups")
        expect(self.page.locator("#group-list .row")).to_contain_text(["2 of 3"])
        self.page.get_by_role("link", name="edge", exact=True).click()
        expect(self.cards.locator("h2")).to_have_text("1 node left without a change")
        expect(self.cards).to_contain_text("edge-3")

    def test_a_proxy_that_stops_with_the_latest_configuration_is_named_without_a_warning(self):
        self.start_with_nodes()
        stopped = self.join("edge-3")
        self.wait_for_acks(3)
        stopped.process.kill()
        self.open_group()
        expect(self.cards.locator("[data-key=Disconnected]")).to_contain_text("edge-3")
        expect(self.cards.locator("h2")).to_have_text("Up to date")

    def test_the_nodes_can_be_reached_on_a_phone_below_several_problems(self):
        self.start_with_nodes()
        self.publish("web", "cart")
        self.server.roll_back()
        self.write("edge/broken.yaml", "resources: [")
        self.page.set_viewport_size({"width": 390, "height": 667})
        self.open()
        expect(self.page.locator("#problems li")).to_have_count(2)
        expect(self.page.locator("#steering")).to_contain_text("added cluster cart")
        self.page.mouse.move(200, 20)
        self.page.mouse.wheel(0, 2000)
        for node in ["edge-1", "edge-2"]:
            expect(self.page.locator("#node-list .row", has_text=node)).to_be_in_viewport(ratio=0.9)

    def test_the_last_change_is_an_endpoint_edit_only_if_that_is_newer(self):
        self.start_with_nodes()
        self.publish("web", "cart")
        self.open_group()
        last_change = self.cards.locator("[data-key='Last change']")
        expect(last_change).to_contain_text("Added cluster cart")
        self.write_clusters("web", "cart", port=10)
        expect(last_change).to_contain_text('Changed the endpoints of "cart", "web"')

    def test_the_live_entry_explains_how_to_roll_back(self):
        self.start_with_nodes()
        self.publish("web", "cart")
        self.open_group()
        expect(self.page.locator(".selection")).to_contain_text("To roll back, select an earlier entry")

    def test_a_return_to_a_nacked_configuration_has_a_warning(self):
        self.start_with_nodes()
        self.publish("web", "invalid")
        self.open_group()
        expect(self.cards).to_contain_text("portolan resend-nacked")
        self.publish("web", "cart")
        expect(self.entries().locator(".badge")).to_have_text(["Live", "Was NACKed", "Earlier"])
        selection = self.page.locator(".selection")
        self.entries().nth(1).click()
        expect(selection).to_contain_text("Nodes have NACKed this configuration")
        self.entries().nth(2).click()
        expect(selection).to_contain_text("Return to this configuration")
        expect(selection).not_to_contain_text("NACKed")

    def test_the_nack_of_a_secret_offers_no_resend(self):
        secret = {"name": "invalid", "generic_secret": {"secret": {"inline_string": "content"}}}
        self.write("edge/secret.json", json.dumps([{"@type": f"{TYPES}.extensions.transport_sockets.tls.v3.Secret", **secret}]))
        self.start()
        self.join("edge-tls")
        self.open_group()
        expect(self.cards).to_contain_text("change the resource's content")
        expect(self.cards).not_to_contain_text("resend-nacked")
        self.cards.get_by_role("link", name="edge-tls").click()
        expect(self.page.locator("#node blockquote")).to_have_text("the key is not valid")
        self.assertNotIn("resend-nacked", self.page.locator("#node").inner_text())

    def test_a_mistyped_cluster_is_not_blamed_on_the_source(self):
        self.start()
        self.join("edges-1")
        self.open()
        expect(self.page).to_have_title("Nodes are in a group that does not exist")
        expect(self.page.locator("#problems")).to_contain_text("has no folder for this group")

    def test_a_reason_is_shown_as_it_was_written(self):
        self.start_with_nodes()
        self.publish("web", "cart")
        reason = "errors; hint: run the script; did you mean it"
        self.server.roll_back(reason)
        self.open_group()
        expect(self.cards.locator("blockquote")).to_contain_text(reason)

    def test_escape_leaves_a_field_before_it_leaves_the_group(self):
        self.start()
        self.open("#view=group&name=edge&tab=explain")
        url = self.page.get_by_label("URL")
        url.fill("http://shop.example/")
        url.press("Escape")
        self.assertIn("view=group&name=edge", self.page.url)
        expect(url).to_have_value("http://shop.example/")
        self.page.keyboard.press("Escape")
        expect(self.page.locator("#group-list")).to_be_visible()
