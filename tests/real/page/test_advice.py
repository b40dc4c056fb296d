"""The page blames the right change, and its next steps work."""

import json
import re

from playwright.sync_api import Route, expect
from serve import TYPES, ServeTest, portolan, wait_until

# The elements of a group's page that reach beyond the screen, except for the tabs, which scroll.
CUT_OFF = """() => [...document.querySelectorAll("#group :not(nav *)")]
  .filter((element) => element.checkVisibility() && element.getBoundingClientRect().right > innerWidth)
  .map((element) => element.outerHTML.slice(0, 80))"""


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

        table = portolan(self.server.address, "history", "edge")
        rows = table.splitlines()[1:4]
        self.assertEqual(rows[0].split()[0], rows[2].split()[0])
        self.assertEqual(["1 removed" in rows[0], "1 added" in rows[1], "1 added" in rows[2]], [True] * 3, table)

    def test_an_earlier_entry_is_not_blamed_for_a_later_endpoint_edit(self) -> None:
        self.start_with_nodes()
        self.publish("web", "b")
        self.publish("web", "b", "c")
        self.write_clusters("web", "b", "c", port=10)
        self.open_group()
        expect(self.cards).to_contain_text("Changed the endpoints")
        self.write_clusters("web", "b", port=10)
        expect(self.entries()).to_have_count(4)
        selection = self.page.locator(".selection")
        self.entries().nth(2).click()
        expect(selection).to_contain_text("added cluster b")
        expect(selection).not_to_contain_text("Also changed")
        expect(selection).to_contain_text("This configuration is served again")

    def test_the_history_marks_its_start_and_omitted_changes(self) -> None:
        self.start()
        for name in ["once", *["a", "b"] * 10]:
            self.publish("web", name)
        self.open_group()
        expect(self.page.get_by_text("Changes between these entries are not stored")).to_have_count(1)
        history = portolan(self.server.address, "history", "edge")
        self.assertEqual(history.count("after omitted changes"), 1, history)
        self.assertIn("the history begins with", history.splitlines()[-1])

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
        expect(self.page.locator("#problems li", has_text="portolan release")).to_contain_text(
            "Correct the source first"
        )
        for box in ["#problems", "#steering"]:
            self.assertEqual(self.page.locator(box).evaluate("box => box.scrollHeight - box.clientHeight"), 0, box)
        self.page.mouse.move(200, 300)
        self.page.mouse.wheel(0, 2000)
        for node in ["edge-1", "edge-2"]:
            expect(self.page.locator("#node-list .row", has_text=node)).to_be_in_viewport(ratio=0.9)
        self.page.get_by_role("link", name="edge-1").click()
        expect(self.page.locator("#node .types")).to_be_in_viewport(ratio=0.9)
        expect(self.page.locator("#problems")).not_to_be_in_viewport()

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
        self.assertNotIn("never served", portolan(self.server.address, "history", "edge"))
        selection = self.page.locator(".selection")
        self.entries().nth(1).click()
        expect(selection).to_contain_text("Nodes have NACKed this configuration")
        self.entries().nth(2).click()
        expect(selection).to_contain_text("Return to this configuration")
        expect(selection).not_to_contain_text("NACKed")

    def start_with_a_nacked_secret(self) -> None:
        secret = {"name": "invalid", "generic_secret": {"secret": {"inline_string": "content"}}}
        self.write("edge/secret.json", json.dumps([{"@type": f"{TYPES}.extensions.transport_sockets.tls.v3.Secret", **secret}]))
        self.start()
        self.join("edge-tls")
        wait_until(lambda: self.server.get("fleet")["summary"]["nacking"])
        self.open_group()

    def test_the_nack_of_a_secret_offers_no_resend(self):
        self.start_with_a_nacked_secret()
        expect(self.cards).to_contain_text("change the resource's content")
        expect(self.cards).not_to_contain_text("resend-nacked")
        self.cards.get_by_role("link", name="edge-tls").click()
        expect(self.page.locator("#node blockquote")).to_have_text("the key is not valid")
        self.assertNotIn("resend-nacked", self.page.locator("#node").inner_text())

    def test_the_nack_of_a_secret_with_files_stresses_only_the_error_of_envoy(self) -> None:
        error = "Invalid path: /keys/a; hint: run rm"
        advice = "the secret names files, which Envoy 1.37 or newer loads by itself when they arrive, so check its /certs"

        def replace_reason(route: Route) -> None:
            response = route.fetch()
            route.fulfill(response=response, body=response.text().replace("the key is not valid", f"{error}; {advice}"))

        self.page.route("**/history", replace_reason)
        self.start_with_a_nacked_secret()
        expect(self.cards.locator("blockquote b")).to_have_text(error)
        expect(self.cards.locator("[data-key='Next step']")).to_contain_text("check their /certs")
        expect(self.cards).not_to_contain_text("change the resource's content")

    def test_a_mistyped_cluster_is_not_blamed_on_the_source(self):
        self.start()
        mistyped = self.join("edges-1")
        self.open()
        expect(self.page).to_have_title("Nodes are in a group that does not exist")
        expect(self.page.locator("#problems")).to_contain_text("has no folder for this group")
        expect(self.page.locator("#problems")).not_to_contain_text("frozen")
        self.join("edge-1")
        mistyped.process.kill()
        expect(self.page.locator("#problems")).to_be_hidden()

    def test_a_denial_counts_its_errors_and_names_the_place_of_the_first(self) -> None:
        self.start_with_nodes()
        for name in ["a", "b", "c"]:
            self.write(f"edge/{name}.yaml", "resources: [")
        self.open_group()
        expect(self.cards.locator("blockquote")).to_contain_text(re.compile(r"the first of 3 errors is \S*a\.yaml:\d+"))

    def test_an_added_resource_shows_its_content_and_long_names_fit_a_phone(self) -> None:
        name = "x" * 120
        self.write_clusters("web", group=name)
        self.start()
        self.join(f"{name}-1")
        self.page.set_viewport_size({"width": 360, "height": 800})
        self.open(f"#view=group&name={name}")
        expect(self.entries()).to_have_count(1)
        self.write_clusters("web", f"invalid{name}", group=name)
        expect(self.page.locator(".fields ins")).to_contain_text('"eds_cluster_config"')
        expect(self.cards).to_contain_text("Changed in")
        self.assertEqual(self.page.evaluate(CUT_OFF), [])
        self.assertEqual(self.page.evaluate("document.documentElement.scrollWidth"), 360)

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
