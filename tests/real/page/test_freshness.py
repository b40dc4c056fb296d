"""The page says "Live" only above current data, and recovers from each outage."""

import itertools
import re

from playwright.sync_api import expect
from serve import Etcd, Forwarder, ServeTest, wait_until

NO_ANSWER = "The control plane does not answer"
# The page needs 1 s to recover, and 9.5 s to notice a frozen server. The rest is for a busy machine.
RECOVERY = 6_000
DETECTION = 15_000


class FreshnessTest(ServeTest):
    def group_rows(self):
        return self.page.locator("#group-list .row")

    def wait_until_idle(self):
        """Waits for a request that finds no change."""
        self.page.wait_for_event("response", lambda response: response.status == 304)

    def record_titles(self) -> None:
        """Collects them in `window.titles`, because an assertion can miss a title that lasts only a moment."""
        self.page.evaluate(
            "() => { window.titles = []; const note = () => titles.push(document.title);"
            " new MutationObserver(note).observe(document.head, { childList: true, subtree: true }) }"
        )

    def start_with_token(self, token):
        (self.directory / "token").write_text(token)
        self.server.start(f"--admin-token-file={self.directory / 'token'}")

    def test_a_changed_token_is_not_reported_as_an_outage(self):
        self.server = self.new_server()
        self.start_with_token("the-first-token-of-the-page")
        self.open(address=self.server.address.replace("//", "//ada:the-first-token-of-the-page@"))
        self.server.kill()
        self.start_with_token("the-second-token-of-the-page")
        expect(self.connection).to_contain_text(re.compile("The token is wrong.*enter the token as the password"))
        expect(self.page).to_have_title("The token is wrong")

    def test_a_first_load_with_a_wrong_token_explains_how_to_sign_in(self):
        self.server = self.new_server()
        self.start_with_token("the-first-token-of-the-page")
        page = self.new_page(http_credentials={"username": "ada", "password": "wrong"})
        response = page.goto(self.server.address)
        expect(page.locator("body")).to_contain_text(re.compile("^The token is wrong.*as the password", re.DOTALL))
        self.assertEqual(response.headers["www-authenticate"], 'Basic realm="portolan"')

    def test_a_difference_that_was_selected_during_an_outage_loads_afterwards(self):
        self.start()
        self.publish("web", "cart")
        self.publish("web", "cart", "search")
        self.open_group()
        expect(self.page.locator(".fields")).to_contain_text("added cluster search")
        self.server.kill()
        expect(self.connection).to_contain_text(NO_ANSWER)
        self.page.locator(".entry").nth(1).click()
        expect(self.page.locator(".selection")).to_contain_text("unavailable")
        self.server.start()
        expect(self.connection).to_have_text("Live")
        expect(self.page.locator(".fields")).to_contain_text("added cluster cart")

    def test_groups_that_were_opened_during_an_outage_are_there_once_the_page_is_live(self):
        # Without nodes and steering, the fleet is the same after the restart.
        self.server = self.new_server()
        self.server.start_without_steering()
        with self.page.expect_request("**/api/v1/steering"):
            self.open()
        self.server.kill()
        expect(self.connection).to_contain_text(NO_ANSWER)
        self.go_to("Groups")
        expect(self.page.locator("#group-filter output")).to_contain_text("unavailable")
        self.server.start_without_steering()
        expect(self.connection).to_have_text("Live", timeout=RECOVERY)
        self.assertEqual(self.page.locator("#group-filter output").inner_text(), "0 groups")

    def test_a_failed_document_ends_live_until_its_retry_succeeds(self):
        self.start()
        self.page.route("**/api/v1/groups", lambda route: route.fulfill(status=502, body="Bad Gateway"))
        self.page.goto(self.server.address + "#view=groups")
        expect(self.connection).to_contain_text("cannot be updated: HTTP status 502")
        self.page.unroute("**/api/v1/groups")
        expect(self.group_rows()).to_have_count(1)
        expect(self.connection).to_have_text("Live")

    def test_groups_are_current_on_a_return(self):
        self.start()
        self.open("#view=groups")
        expect(self.group_rows()).to_contain_text(["0 of 0"])
        self.go_to("Nodes")
        self.join("edge-1", "edge-2")
        self.publish("web", "invalid")
        expect(self.page.locator("#headline")).to_have_text("0 of 2 on the latest; 2 NACK")
        self.go_to("Groups")
        expect(self.group_rows()).to_contain_text(["0 of 2"], timeout=RECOVERY)

    def test_groups_without_nodes_are_followed(self):
        self.start()
        self.open("#view=groups")
        expect(self.group_rows()).to_have_count(1)
        self.write_clusters("web", group="mesh")
        expect(self.group_rows()).to_have_count(2, timeout=DETECTION)
        self.write_clusters("web", "cart", group="mesh")
        expect(self.group_rows().locator(".resources")).to_have_text(["2", "4"], timeout=DETECTION)

    def test_the_page_is_live_soon_after_a_cut_connection(self):
        self.start()
        forwarder = Forwarder(self.server.port)
        self.addCleanup(forwarder.close)
        self.open(address=forwarder.address)
        forwarder.cut()
        expect(self.connection).to_contain_text(NO_ANSWER)
        forwarder.is_cut = False
        expect(self.connection).to_have_text("Live", timeout=RECOVERY)

    def test_dead_idle_connections_do_not_prolong_an_outage(self) -> None:
        self.start()
        forwarder = Forwarder(self.server.port)
        self.addCleanup(forwarder.close)
        self.open("#view=group&name=edge", forwarder.address)
        expect(self.cards).to_be_visible()
        self.assertGreater(len(forwarder.sockets) // 2, 2, "the browser has idle connections")
        self.record_titles()
        forwarder.swallow()
        wait_until(lambda: NO_ANSWER in self.page.evaluate("titles"))
        expect(self.connection).to_have_text("Live", timeout=RECOVERY)

    def test_a_frozen_server_is_an_outage_also_in_the_title(self):
        self.start()
        self.open()
        self.server.freeze()
        expect(self.connection).to_contain_text(NO_ANSWER, timeout=DETECTION)
        expect(self.page).to_have_title(NO_ANSWER)
        self.server.thaw()
        expect(self.connection).to_have_text("Live", timeout=RECOVERY)
        expect(self.page).to_have_title("Fleet: no nodes")

    def test_the_title_of_a_hidden_tab_makes_no_claim_about_the_fleet(self):
        self.start()
        self.open()
        self.page.evaluate(
            "Object.defineProperty(document, 'hidden', { value: true });"
            "document.dispatchEvent(new Event('visibilitychange'))"
        )
        expect(self.page).to_have_title("Fleet: paused while hidden")

    def test_a_rollout_is_shown_after_a_restart_that_enables_steering(self):
        self.server = self.new_server()
        self.server.start_without_steering()
        self.join("edge-1", "edge-2", "edge-3")
        self.open_group()
        expect(self.cards).to_contain_text("Up to date")
        self.server.kill()
        self.server.start("--rollout=30%", "--soak=1h")
        self.join("edge-1", "edge-2", "edge-3")
        self.wait_for_acks(3)
        self.publish("web", "cart")
        expect(self.cards).to_contain_text("Rolling out: step 1 of 2")
        expect(self.cards).to_contain_text("portolan cancel-rollout")

    def test_an_idle_tab_sends_at_most_one_request_in_five_seconds(self):
        self.start("--rollout=30%", "--soak=1h")
        self.join("edge-1", "edge-2", "edge-3")
        self.wait_for_acks(3)
        self.publish("web", "cart")
        self.open_group()
        expect(self.cards).to_contain_text("next step in")
        self.wait_until_idle()
        self.page.evaluate(
            "() => { const send = fetch; window.starts = [];"
            " window.fetch = (...request) => { starts.push(performance.now()); return send(...request) } }"
        )
        wait_until(lambda: self.page.evaluate("starts.length") >= 3)
        for earlier, later in itertools.pairwise(self.page.evaluate("starts")):
            self.assertGreaterEqual(later - earlier, 5000)

    def test_two_replicas_are_counted_together_and_a_frozen_one_is_no_outage(self):
        etcd = Etcd(self.directory)
        self.addCleanup(etcd.kill)
        wait_until(etcd.is_healthy)
        self.server, other = self.new_server(), self.new_server()
        for replica in [self.server, other]:
            replica.start(f"--etcd={etcd.url}", f"--admin-url={replica.address}")
        self.join("edge-1")
        self.join("edge-2", "edge-3", server=other)
        self.wait_for_acks(3)
        self.publish("web", "invalid")
        self.open("#view=groups")
        headline = self.page.locator("#headline")
        expect(headline).to_have_text("0 of 3 on the latest; 3 NACK")
        expect(self.group_rows()).to_contain_text(["0 of 3"])
        self.publish("web")
        expect(headline).to_have_text("All 3 nodes are on the latest")

        other.freeze()
        expect(headline).to_have_text("1 of 1 on the latest; 1 replica unreachable")
        expect(self.page).to_have_title("1 replica unreachable")
        self.record_titles()
        self.wait_until_idle()
        self.wait_until_idle()
        self.assertNotIn(NO_ANSWER, self.page.evaluate("titles"))
        other.kill()
        self.page.get_by_role("link", name="edge", exact=True).click()
        self.publish("web", "cart")
        expect(self.page.locator(".fields")).to_contain_text("added cluster cart")
