"""The page and `portolan status` warn of a proxy that hangs without a change, and not of one that was stopped."""

import re
import signal

from fleet import Fleet
from playwright.sync_api import expect
from serve import ServeTest, portolan


class DepartureTest(ServeTest):
    """`edge-3` is a process that the tests stop or freeze."""

    def setUp(self) -> None:
        super().setUp()
        self.fleet = Fleet(options=("--short-keepalive",))
        self.addCleanup(self.fleet.kill)
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1", "edge-2")
        self.proxy = self.join("edge-3", server=self.fleet).process
        self.open(address=self.fleet.address)
        self.headline = self.page.locator("#headline")
        self.row = self.page.locator("#node-list .row", has_text="edge-3")
        expect(self.headline).to_have_text("All 3 nodes are on the latest")

    def expect_a_warning(self) -> None:
        expect(self.headline).to_have_text("2 of 3 on the latest; 1 left without a change")
        expect(self.row).to_contain_text("the client stopped answering")
        status = portolan(self.fleet.address, "status")
        self.assertIn("Warning: 1 node left without a change", status)
        self.assertRegex(status, "edge-3 +edge +left behind")
        self.go_to("Groups")
        expect(self.page.locator("#group-list .row")).to_contain_text(["2 of 3"])
        self.page.get_by_role("link", name="edge", exact=True).click()
        expect(self.cards.locator("h2")).to_have_text("1 node left without a change")
        expect(self.cards).to_contain_text("edge-3")

    def expect_a_revert_to_end_the_warning(self) -> None:
        self.fleet.publish("edge", "web")
        expect(self.cards.locator("h2")).to_have_text("Up to date")
        expect(self.cards.locator("[data-key=Disconnected]")).to_contain_text("edge-3")

    def stop_after_some_seconds(self, state: str) -> None:
        expect(self.row).to_contain_text(state)
        expect(self.row.locator("time")).to_have_text(re.compile(r"^([6-9]|\d\d) s"))
        self.proxy.terminate()
        expect(self.row).to_contain_text("the client disconnected")

    def expect_no_warning(self) -> None:
        self.fleet.publish("edge", "web", "cart")
        self.open("#view=group&name=edge", self.fleet.address)
        expect(self.cards.locator("[data-key='Last change']")).to_contain_text("Added cluster cart")
        expect(self.cards.locator("h2")).to_have_text("Up to date")
        expect(self.cards.locator("[data-key=Disconnected]")).to_contain_text("edge-3")
        self.assertNotIn("Warning", portolan(self.fleet.address, "status"))

    def test_a_proxy_that_hangs_during_a_change_is_left_behind_until_its_revert(self) -> None:
        self.proxy.send_signal(signal.SIGSTOP)
        self.fleet.publish("edge", "web", "cart")
        self.expect_a_warning()
        self.expect_a_revert_to_end_the_warning()

    def test_a_proxy_that_timed_out_is_left_behind_by_the_next_change_until_its_revert(self) -> None:
        self.proxy.send_signal(signal.SIGSTOP)
        expect(self.row).to_contain_text("Disconnected")
        expect(self.headline).not_to_contain_text("left")
        self.fleet.publish("edge", "web", "cart")
        self.expect_a_warning()
        self.expect_a_revert_to_end_the_warning()

    def test_a_proxy_that_is_stopped_while_it_warms_causes_no_warning(self) -> None:
        self.fleet.publish("edge", "web", "slow")
        self.stop_after_some_seconds("Updating")
        self.expect_no_warning()

    def test_a_proxy_that_is_stopped_during_a_nack_causes_no_warning(self) -> None:
        self.fleet.publish("edge", "web", "invalid")
        self.stop_after_some_seconds("NACK")
        self.expect_no_warning()
