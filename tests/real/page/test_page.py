"""Tests of the fleet page in a real browser. `cargo xtask page` runs them."""

import json
import os
import re
import unittest

from fleet import Fleet
from playwright.sync_api import Page, expect, sync_playwright

MARKUP = "<img src=x onerror=\"document.title='run'\">"

SERVICES = [f"service-{number}" for number in range(12)]
FAULT = "The control plane fails on a change"
GOOD = ("publish", "edge", *SERVICES)


def with_cluster(name: str) -> list[tuple[str, ...]]:
    return [("try", "edge", *SERVICES, name)]


# The commands that cause a problem, its title, a part of its reason, and the command that ends it.
CAUSES = [
    ([("source", "away")], "The source is unavailable", "refused", ("source", "current")),
    ([("source", "invalid")], "The source is invalid", "line 7", ("source", "current")),
    (with_cluster("fails"), "The source is invalid", "has no port", GOOD),
    (with_cluster("panics"), FAULT, "out of bounds", GOOD),
    (with_cluster("hangs"), FAULT, "after 10s", GOOD),
    (with_cluster("torn"), FAULT, '"torn"', GOOD),
    (with_cluster("missing"), "The source is invalid", "no such Cluster", GOOD),
    (with_cluster("forbidden"), "The source is invalid", "<b>forbidden</b>", GOOD),
    (
        [("try", "edge", *SERVICES[:5], *[f"{name}*0" for name in SERVICES[5:]])],
        "A mass deletion is denied",
        "5 of 12 endpoints",
        GOOD,
    ),
    ([("try", "edge", *SERVICES[:5])], "A mass deletion is denied", "7 of 12", ("confirm", "edge")),
    ([("rollback", "edge")], "A rollback is in effect", "operator", ("release", "edge")),
    (
        [("rollback", "edge"), ("store", "fails"), ("release", "edge")],
        "A store fails",
        "no leader",
        ("store", "works"),
    ),
]

# The visible words that are spread over two lines.
BROKEN_WORDS = """() => {
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = new Range(), broken = [];
  while (texts.nextNode()) {
    for (const word of texts.currentNode.data.matchAll(/\\w+/g)) {
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      if (new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) broken.push(word[0]);
    }
  }
  return broken;
}"""

# Only a test that fails waits so long.
expect.set_options(timeout=25_000)


class PageTest(unittest.TestCase):
    """Each test has a control plane and a browser window of its own."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.playwright = sync_playwright().start()
        cls.addClassCleanup(cls.playwright.stop)
        cls.browser = cls.playwright.chromium.launch(
            executable_path=os.environ["CHROMIUM_BIN"], args=["--disable-background-networking"]
        )
        cls.addClassCleanup(cls.browser.close)

    def setUp(self) -> None:
        self.fleet = Fleet()
        self.addCleanup(lambda: self.fleet.kill())
        context = self.browser.new_context(viewport={"width": 1400, "height": 800})
        self.addCleanup(context.close)
        self.page: Page = context.new_page()
        self.errors: list[str] = []
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.addCleanup(lambda: self.assertEqual(self.errors, []))

    def open(self, fragment: str = "", connection: str = "Live from test") -> None:
        self.page.goto(self.fleet.address + fragment)
        expect(self.page.locator("#connection")).to_have_text(connection)

    def expect_headline(self, text: str) -> None:
        expect(self.page.locator("#headline")).to_have_text(text)

    def rows(self):
        return self.page.locator("#node-list .row")

    def expect_names(self, *names: str) -> None:
        expect(self.page.locator("#node-list .row .name")).to_have_text(list(names))

    def expect_to_fit_a_phone(self) -> None:
        self.page.set_viewport_size({"width": 360, "height": 800})
        self.assertEqual(self.page.evaluate("document.documentElement.scrollWidth"), 360)
        self.assertEqual(self.page.evaluate(BROKEN_WORDS), [])

    def nack_a_change(self, earlier: str) -> None:
        self.open("#view=group&name=edge")
        expect(self.page.locator(".card h2")).to_have_text("Up to date")
        self.expect_to_fit_a_phone()
        self.fleet.publish("edge", *SERVICES, "invalid")
        expect(self.page.locator(".card h2")).to_have_text("3 of 3 nodes rejected an update (NACK)")
        expect(self.page.locator(".card blockquote").first).to_contain_text("cluster invalid is not valid")
        expect(self.page.locator("[data-key=Resource] dd")).to_have_text("cluster invalid")
        expect(self.page.locator(".entry .badge")).to_have_text(["NACKed", earlier])
        expect(self.page.locator(".entry").first).to_contain_text("NACKed by 3 of 3 nodes")
        expect(self.page.locator(".fields")).to_contain_text("added cluster invalid")
        self.expect_to_fit_a_phone()

    def test_a_nack_comes_first_with_its_cause_its_resource_and_a_rollback(self) -> None:
        self.start_guarded()
        self.nack_a_change(earlier="Last accepted")
        command = self.page.locator(".card .command").first
        expect(command).to_contain_text("portolan rollback")
        expect(command).to_be_in_viewport()

    def test_a_group_without_steering_shows_a_nack_and_offers_no_rollback(self) -> None:
        self.fleet.publish("edge", *SERVICES)
        self.fleet.connect("edge-1", "edge-2", "edge-3")
        self.nack_a_change(earlier="Earlier")
        expect(self.page.locator("#group")).not_to_contain_text("portolan rollback")

    def test_a_reload_does_not_set_the_clock_back(self) -> None:
        # No `route` here: it would turn off the browser's cache.
        self.page.clock.set_fixed_time(0)
        self.open("#view=groups")
        now = self.page.request.get(f"{self.fleet.address}api/v1/fleet?fresh").json()["generated_at"]
        self.page.goto("about:blank")
        self.open("#view=groups")
        lead = "now => import('./page/text.js').then(m => m.clock.now() - Date.parse(now))"
        self.assertGreaterEqual(self.page.evaluate(lead, now), 0)

    def test_a_nack_of_an_older_resource_blames_its_change_and_offers_no_useless_rollback(self) -> None:
        self.start_guarded()
        self.nack_a_change(earlier="Last accepted")
        self.fleet.publish("edge", *SERVICES, "invalid", "search")
        expect(self.page.locator(".entry").first).to_contain_text(re.compile("search.*NACKed by 3"))
        expect(self.page.locator(".entry .badge")).to_have_text(["NACKed", "Was NACKed", "Last accepted"])
        expect(self.page.locator("[data-key='Changed in']")).to_contain_text("Added cluster invalid")
        expect(self.page.locator(".fields")).to_contain_text("added cluster invalid")
        expect(self.page.locator(".cards")).not_to_contain_text("search")
        first = self.page.locator(".entry code").last.inner_text()
        expect(self.page.locator(".command", has_text="portolan rollback")).to_contain_text([f"--to={first}"])

    def test_a_cancelled_rollout_is_no_failure_and_holds_nothing_back(self) -> None:
        self.fleet.kill()
        self.fleet = Fleet(options=("--steering",))
        self.fleet.publish("edge", "cart")
        self.fleet.connect("edge-1", "edge-2", "edge-3")
        self.open("#view=group&name=edge")
        expect(self.page.locator(".entry")).to_contain_text("on 3 nodes")
        self.fleet.publish("edge", "cart", "search")
        expect(self.page.locator(".cards")).to_contain_text("Rolling out")
        response = self.page.request.post(
            f"{self.fleet.address}api/v1/commands/cancel-rollout",
            headers={"Authorization": "Bearer the-token-of-the-operators"},
            data={"group": "edge", "author": "operator", "reason": "wrong cluster"},
        )
        self.assertTrue(response.ok, response.text())
        card = self.page.locator(".card", has_text="A rollback is in effect")
        expect(card).to_contain_text("was cancelled in step 1 by operator")
        expect(card).to_contain_text("the next edit sends it again")
        expect(card).to_contain_text("portolan rollback")
        expect(self.page.locator("#group")).not_to_contain_text(re.compile("failed|held back", re.IGNORECASE))
        self.expect_to_fit_a_phone()

    def test_a_shortened_nack_keeps_its_cause(self) -> None:
        self.open()
        split = "reason => import('./page/nack_text.js').then(m => m.splitNack(reason)[1])"
        constraint = (
            "Proto constraint validation failed (ClusterValidationError.HealthChecks[0]: embedded message failed"
            " validation | caused by HealthCheckValidationError.Timeout: value is required)"
        )
        for message, cause in [
            ("Error adding/updating listener(s) a: cannot bind '[::]:80': Permission denied", "Permission denied"),
            ("Error adding/updating cluster(s) a: Invalid path: /ca.pem", "Invalid path: /ca.pem"),
            (f'name: "a": {constraint}', "Timeout: value is required"),
            (f'{constraint}: name: "a"', "Timeout: value is required"),
            ("invalid", "invalid"),
        ]:
            self.assertEqual(self.page.evaluate(split, f"CDS NACK: {message}"), cause)

    def test_a_nack_is_shown_without_protobufs_random_dump_marker(self) -> None:
        self.fleet.publish("a", "invalid goo.gle/debugonly   \nname")
        self.fleet.publish("b", "invalid goo.gle/debugstr \nname")
        self.fleet.connect("a-1", "b-1")
        self.open()
        self.expect_headline("0 of 2 on the latest; 2 NACK")
        expect(self.rows().locator(".reason")).to_contain_text(["cluster invalid name is not valid"] * 2)

    def test_an_advisory_is_listed_until_its_correction_and_changes_no_verdict(self) -> None:
        self.fleet.kill()
        self.fleet = Fleet(options=("--all-checks",))
        self.fleet.publish("edge", "web", "slashless")
        self.fleet.connect("edge-1")
        self.open("#view=group&name=edge")
        expect(self.page.locator(".findings")).to_contain_text("does not start with a slash")
        expect(self.page.locator(".card h2")).to_have_text("Up to date")
        self.fleet.publish("edge", "web")
        expect(self.page.locator(".findings")).to_have_count(0)

    def test_a_link_selects_two_configurations_or_publications(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1")
        for cluster in ["api", "cart", "search"]:
            self.fleet.publish("edge", "web", cluster)
        entries = self.page.request.get(f"{self.fleet.address}api/v1/groups/edge/history").json()["entries"]
        self.open(f"#view=group&name=edge&older={entries[3]['id']}&newer={entries[1]['id']}&from=1&to=2")
        expect(self.page.locator(".fields header")).to_have_text(["added cluster cart", "changed route routes"])
        expect(self.page.locator(".tabs .added ~ .name")).to_have_text(["api", "api"])
        self.page.locator(".entry").first.click()
        expect(self.page.locator(".fields")).to_contain_text("removed cluster cart")

    def test_a_quarantine_a_rollout_and_its_verdict_are_shown(self) -> None:
        self.fleet.kill()
        self.fleet = Fleet(options=("--steering",))
        self.fleet.publish("edge", "cart", "invalid-1")
        self.fleet.connect("edge-1", "edge-2", "edge-3")
        self.open("#view=group&name=edge")
        notices, group = self.page.locator("#steering"), self.page.locator("#group")
        expect(group).to_contain_text("invalid-1 is left out for all nodes", timeout=60_000)
        expect(self.page.locator("#headline")).to_contain_text("Resources are quarantined")
        self.fleet.publish("edge", "cart", "search")
        expect(notices).to_contain_text("Rollout in step 1 of 1", timeout=60_000)
        expect(self.page.locator("#headline")).to_contain_text("A rollout is in progress")
        expect(notices.locator("time")).to_have_count(1)
        expect(group.locator(".steps [aria-current]")).to_contain_text("3 nodes (edge-1, ")
        expect(group.locator(".card.busy")).to_contain_text("portolan cancel-rollout")
        expect(group.locator(".entry .badge").first).to_have_text("Rolling out")
        self.expect_to_fit_a_phone()
        expect(self.page.locator("#headline")).to_contain_text("3 on a new configuration")
        self.fleet.publish("edge", "cart", "search", "invalid-2")
        expect(group).to_contain_text("invalid-2 is left out for all nodes", timeout=60_000)
        expect(group.locator(".entry").first).to_contain_text("invalid-2")
        group.locator(".events summary").first.click()
        expect(group).to_contain_text("failed in step 1: 3 nodes NACKed")
        # The quarantine ends the automatic rollback after a moment, but not that of an operator.
        self.fleet.send("rollback", "edge")
        expect(group.locator(".entry .badge").first).to_have_text("Rolled back")
        expect(group.locator(".card .release")).to_contain_text("added cluster search")
        self.expect_to_fit_a_phone()
        expect(notices).to_contain_text("A release would send")
        expect(notices).to_contain_text("added cluster search")
        expect(notices).not_to_contain_text("added cluster invalid-2")
        self.page.get_by_role("link", name="Nodes", exact=True).click()
        expect(self.rows().locator(".state")).to_have_text(["Rolled back"] * 3)

    def start_guarded(self) -> None:
        self.fleet.kill()
        self.fleet = Fleet(options=("--guarded",))
        self.fleet.publish("edge", *SERVICES)
        self.fleet.connect("edge-1", "edge-2", "edge-3")

    def test_each_cause_changes_the_headline_until_its_repair(self) -> None:
        self.start_guarded()
        self.open()
        problems = self.page.locator("#problems")
        for commands, title, reason, repair in CAUSES:
            with self.subTest(title):
                self.expect_headline("All 3 nodes are on the latest")
                expect(problems).to_be_hidden()
                for command in commands:
                    self.fleet.send(*command)
                is_rolled_back = commands[-1][0] == "rollback"
                nodes = "3 on an earlier configuration" if is_rolled_back else "3 of 3 on the last publication"
                self.expect_headline(f"{title}; {nodes}")
                expect(self.page).to_have_title(title)
                expect(problems.locator("li")).to_have_count(1)
                expect(problems.locator(".reason")).to_contain_text(reason)
                self.fleet.send(*repair)
        self.expect_headline("All 3 nodes are on the latest")

    def test_the_page_of_a_group_has_its_denial_and_its_findings(self) -> None:
        self.start_guarded()
        self.fleet.send("try", "edge", *SERVICES, "missing")
        self.fleet.send("source", "away")
        self.open()
        expect(self.page.locator("#headline")).to_contain_text("unavailable, and 1 more problem")
        self.page.get_by_role("link", name="Groups", exact=True).click()
        expect(self.page.locator("#group-list .row")).to_contain_text("The source is invalid")
        self.page.locator("#problems").get_by_role("link", name="edge").click()
        expect(self.page.locator(".cards")).to_contain_text("frozen too")
        self.fleet.send("source", "current")
        expect(self.page.locator(".cards")).to_contain_text("still follow the model")
        expect(self.page.locator(".findings")).to_contain_text(re.compile('cluster "missing".*: there is no such Cluster'))
        expect(self.page.locator(".entry .badge")).to_have_text(["Denied", "Live"])
        self.expect_to_fit_a_phone()
        self.fleet.publish("edge", *SERVICES)
        expect(self.page.locator(".findings")).to_have_count(0)

    def test_the_problem_of_another_replica_changes_the_headline(self) -> None:
        other = Fleet()
        self.addCleanup(other.kill)
        other.send("source", "invalid")
        self.fleet.add_replica("other", other)
        self.open()
        expect(self.page.locator("#headline")).to_contain_text("The source is invalid")
        expect(self.page.locator("#problems")).to_contain_text("on other")

    def test_changes_appear_without_a_reload(self) -> None:
        self.open()
        self.expect_headline("No nodes are connected")
        expect(self.page).to_have_title("Fleet: no nodes")
        expect(self.page.locator("#no-nodes")).to_contain_text("portolan bootstrap")
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1", "edge-2")
        self.expect_headline("All 2 nodes are on the latest")
        self.fleet.publish("edge", "web", "invalid")
        self.expect_headline("0 of 2 on the latest; 2 NACK")
        self.fleet.publish("edge", "web")
        self.expect_headline("All 2 nodes are on the latest")

    def test_nodes_with_problems_are_first_and_have_a_reason(self) -> None:
        self.fleet.publish("a", "web")
        self.fleet.publish("b", "invalid")
        self.fleet.connect("a-1", "b-1", "b-2")
        self.open()
        self.expect_headline("1 of 3 on the latest; 2 NACK")
        expect(self.rows().first).to_contain_text("cluster invalid is not valid")
        expect(self.rows().last).to_contain_text("a-1")
        expect(self.page.locator("#reasons")).to_contain_text("2 nodes")

    def test_a_node_without_an_answer_is_behind_after_30_seconds(self) -> None:
        self.page.clock.install()
        self.fleet.publish("edge", "slow")
        self.fleet.connect("edge-1")
        self.open()
        self.expect_headline("0 of 1 on the latest; 1 updating")
        # Each response resets the page's clock to the server's time. The first long poll follows the last response.
        long_poll = re.compile(r"/api/v1/fleet\?wait=")
        self.page.route(long_poll, lambda route: None)
        self.page.goto("about:blank")
        with self.page.expect_request(long_poll):
            self.open()
        self.expect_headline("0 of 1 on the latest; 1 updating")
        self.page.clock.fast_forward(31_000)
        self.expect_headline("0 of 1 on the latest; 1 behind for more than 30 s")

    def test_the_first_rows_of_a_large_fleet_precede_the_list_and_keep_their_order(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect(*[f"edge-{number}" for number in range(300)])
        self.open()
        self.expect_headline("All 300 nodes are on the latest")
        nodes, names = self.page.locator("#node-list"), self.rows().locator(".name")
        expect(nodes).to_have_attribute("aria-rowcount", "300")
        first = names.all_text_contents()
        self.page.route("**/api/v1/fleet", lambda route: None)
        # The server answers from its last reading for a second.
        self.page.wait_for_timeout(1000)
        self.page.reload()
        expect(nodes).to_have_attribute("aria-rowcount", "100")
        self.expect_headline("All 300 nodes are on the latest")
        expect(names).to_contain_text(first[:10])

    def test_a_click_opens_a_node_and_the_back_button_closes_it(self) -> None:
        self.fleet.publish("edge", "web", "invalid")
        self.fleet.connect("edge-1")
        self.open()
        self.rows().first.click()
        node = self.page.locator("#node")
        expect(node.locator("h2")).to_have_text("edge-1")
        expect(node.locator("blockquote")).to_have_text("cluster invalid is not valid")
        expect(node).to_contain_text("connect_timeout must be more than 0s")
        self.page.go_back()
        expect(node).to_be_hidden()

    def test_a_node_shows_its_last_step_aside(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1")
        path = "api/v1/nodes/edge-1"
        self.open()
        self.expect_names("edge-1")
        # The clients of this fleet have no routes. The tests of the command cover the server's part.
        node = self.page.request.get(self.fleet.address + path).json()
        node["streams"][0]["types"][0]["stepped_aside"] = {
            "count": 3,
            "at": node["since"],
            "text": MARKUP,
        }
        self.page.route(f"**/{path}", lambda route: route.fulfill(json=node))
        self.rows().first.click()
        aside = self.page.locator("#node .aside")
        expect(aside).to_contain_text(f"ago. {MARKUP}. This stream has 2 earlier ones.")

    def test_the_keyboard_filters_moves_opens_and_closes(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.publish("mesh", "web")
        self.fleet.connect("edge-1", "edge-2", "edge-10", "mesh-1")
        self.open()
        self.expect_names("edge-1", "edge-2", "edge-10", "mesh-1")
        press = self.page.keyboard.press
        press("/")
        self.page.keyboard.type("edge")
        self.expect_names("edge-1", "edge-2", "edge-10")
        press("ArrowDown")
        press("j")
        press("Enter")
        name = self.page.locator("#node h2")
        expect(name).to_have_text("edge-2")
        press("ArrowDown")
        expect(name).to_have_text("edge-10")
        press("Escape")
        expect(self.page.locator("#node")).to_be_hidden()
        press("Escape")
        self.expect_names("edge-1", "edge-2", "edge-10", "mesh-1")

    def test_filters_are_part_of_the_address(self) -> None:
        self.fleet.publish("edge", "invalid")
        self.fleet.publish("mesh", "web")
        self.fleet.connect("edge-1", "mesh-1", "mesh-2")
        self.open()
        self.page.get_by_label("Group", exact=True).select_option("mesh")
        self.expect_names("mesh-1", "mesh-2")
        self.page.reload()
        self.expect_names("mesh-1", "mesh-2")
        self.page.get_by_text("Clear filters").click()
        self.expect_names("edge-1", "mesh-1", "mesh-2")
        self.page.get_by_text("1 NACK").click()
        self.expect_names("edge-1")

    def test_the_last_state_remains_while_the_control_plane_is_away(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1")
        self.open()
        self.expect_names("edge-1")
        port = self.fleet.port
        self.fleet.kill()
        connection = self.page.locator("#connection")
        expect(connection).to_contain_text("The control plane does not answer")
        self.expect_names("edge-1")
        self.fleet = Fleet(port)
        expect(connection).to_have_text("Live from test")
        self.expect_headline("No nodes are connected")

    def test_replicas_are_one_fleet_and_an_unreachable_one_is_named(self) -> None:
        other = Fleet()
        self.addCleanup(other.kill)
        self.fleet.add_replica("other", other)
        self.fleet.publish("edge", "web")
        other.publish("edge", "invalid")
        self.fleet.connect("edge-1", "edge-2")
        self.open()
        self.expect_headline("All 2 nodes are on the latest")
        other.connect("edge-2")
        self.expect_headline("1 of 2 on the latest; 1 NACK")
        self.page.get_by_role("link", name="other 1 node").click()
        self.expect_names("edge-2")
        self.rows().first.click()
        expect(self.page.locator("#node blockquote")).to_have_text("cluster invalid is not valid")
        other.process.kill()
        expect(self.page.locator("#replicas")).to_contain_text("other is unreachable")

    def test_a_node_opens_although_its_script_failed_to_load_before(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1")
        self.page.route("**/details.js", lambda route: route.abort(), times=1)
        with self.page.expect_event("requestfailed"):
            self.open()
        self.rows().first.click()
        expect(self.page.locator("#node h2")).to_have_text("edge-1")

    def test_markup_in_names_and_messages_is_text(self) -> None:
        self.fleet.publish(MARKUP, f"invalid{MARKUP}")
        self.fleet.connect(f"{MARKUP}-1")
        self.open()
        self.expect_headline("0 of 1 on the latest; 1 NACK")
        self.rows().first.click()
        expect(self.page.locator("#node h2")).to_have_text(f"{MARKUP}-1")
        expect(self.page.locator("#node blockquote")).to_contain_text(MARKUP)
        self.page.locator("#node .facts a").click()
        expect(self.page.locator("#group .tree").first).to_contain_text(MARKUP)
        expect(self.page.locator(".card blockquote")).to_contain_text(MARKUP)
        self.fleet.publish(MARKUP, MARKUP)
        expect(self.page.locator(".entry").first).to_contain_text(MARKUP)
        expect(self.page.locator(".selection")).to_contain_text(MARKUP)
        expect(self.page.locator("img")).to_have_count(0)
        self.assertNotEqual(self.page.title(), "run")

    def test_a_filter_of_a_megabyte_matches_nothing(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1")
        self.open()
        self.page.get_by_label("Filter by text").fill("<b>" * 350_000)
        expect(self.page.get_by_text("No node matches these filters.")).to_be_visible()
        self.page.keyboard.press("Escape")
        self.expect_names("edge-1")

    def test_only_visible_rows_have_elements(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect(*[f"edge-{number}" for number in range(1, 501)])
        self.open(connection="Live from test, up to 2 s old")
        self.expect_headline("All 500 nodes are on the latest")
        self.assertLess(self.rows().count(), 60)
        self.page.locator("#node-list").focus()
        self.page.keyboard.press("End")
        expect(self.rows().last).to_contain_text("edge-500")
        self.assertLess(self.rows().count(), 60)

    def test_a_hidden_page_sends_no_requests(self) -> None:
        self.page.add_init_script(
            "Object.defineProperty(document, 'hidden', { get: () => window.isHidden ?? false })"
        )
        self.page.clock.install()
        self.fleet.publish("edge", "web")
        self.open()
        change = "(isHidden) => { window.isHidden = isHidden; document.dispatchEvent(new Event('visibilitychange')) }"
        self.page.evaluate(change, True)
        # The page counts its requests, because the event of an earlier one can reach the test late.
        self.page.evaluate(
            "() => { const send = fetch; window.requests = 0;"
            " window.fetch = (...request) => { requests += 1; return send(...request) } }"
        )
        self.fleet.connect("edge-1")
        self.fleet.publish("edge", "web", "api")
        self.page.clock.run_for(60_000)
        self.assertEqual(self.page.evaluate("requests"), 0)
        self.page.evaluate(change, False)
        self.expect_names("edge-1")

    def test_the_history_has_fields_and_command_lines_but_the_page_gives_no_command(self) -> None:
        self.start_guarded()
        self.fleet.publish("edge", *SERVICES, "search")
        for endpoints in range(2, 12):
            self.fleet.publish("edge", *SERVICES, f"search*{endpoints}")
        self.open("#view=group&name=edge")
        history, url = self.page.locator(".timeline"), self.fleet.address.rstrip("/")
        expect(history.locator(".entry")).to_have_count(2)
        history.locator("summary").click()
        expect(history.locator(".event")).to_contain_text(['endpoints of "search"'] * 11)
        # Frequent updates are routine, and do not hide the last change of the configuration.
        expect(history.locator(".fields")).to_contain_text("added cluster search")
        history.locator(".event a").first.click()
        expect(history.locator(".fields")).to_contain_text("changed endpoint search")
        history.locator(".entry").first.click()
        expect(history.locator(".fields")).to_contain_text("added cluster search")
        expect(history.locator(".drains")).to_have_text("No listener drains its connections.")
        first = history.locator(".entry code").last.inner_text()
        history.locator(".entry").last.click()
        expect(history.locator(".command")).to_be_visible()
        expect(history.locator(".action code")).to_have_text(f"portolan rollback --url={url} --to={first} edge")

        body = {"group": "edge", "author": MARKUP, "reason": MARKUP}
        headers = {"Authorization": "Bearer the-token-of-the-operators", "Content-Type": "application/json"}
        request = {"method": "POST", "headers": headers, "body": json.dumps(body)}
        fetch = "request => fetch('api/v1/commands/rollback', request).then(response => response.status)"
        self.assertEqual(self.page.evaluate(fetch, request), 403)
        self.assertTrue(self.page.request.post(f"{url}/api/v1/commands/rollback", headers=headers, data=body).ok)
        problems = self.page.locator(".card.warn")
        expect(problems.locator("blockquote")).to_contain_text(f"{MARKUP}: {MARKUP}")
        expect(self.page.locator("img")).to_have_count(0)
        problems.get_by_role("button", name="Copy").click()
        self.assertEqual(self.page.evaluate("getSelection().toString()"), f"portolan release --url={url} edge")

    def test_a_name_cannot_add_a_command_to_a_command_line(self) -> None:
        self.open()
        line = "name => import('./page/commands.js').then(m => m.commandLine('diff', {}, name)?.firstChild.textContent)"
        for name, end in [("a; b", " 'a; b'"), ("$(a)", " '$(a)'"), ("--all", " -- --all"), ("", " ''")]:
            self.assertTrue(self.page.evaluate(line, name).endswith(end), name)
        for name in ["a'; b '", "a\nb", "a\\", "a\u202e"]:
            self.assertIsNone(self.page.evaluate(line, name), name)

    def test_a_group_shows_a_note_whose_shortened_list_may_include_it(self) -> None:
        self.fleet.publish("edge", "web")
        self.open()
        fleet = self.page.request.get(f"{self.fleet.address}api/v1/fleet?fresh").json()
        self.page.route(re.compile(r"/api/v1/fleet\?wait="), lambda route: None)
        self.page.route("**/api/v1/fleet", lambda route: route.fulfill(json=fleet, headers={"ETag": '"1"'}))
        for group_count, is_visible in [(2, True), (1, False)]:
            fleet["notes"] = [{"text": "draining", "groups": ["other"], "group_count": group_count, "until": None}]
            self.page.goto("about:blank")
            self.open("#view=group&name=edge")
            expect(self.page.locator("#notes")).to_contain_text("draining")
            expect(self.page.locator("#notes")).to_be_visible(visible=is_visible)

    def test_the_header_states_the_delay_of_a_large_fleet(self) -> None:
        self.fleet.publish("edge", "web")
        self.open()
        fleet = self.page.request.get(f"{self.fleet.address}api/v1/fleet?fresh").json()
        headers = {"ETag": '"1"', "Portolan-Read-Interval": "5"}
        self.page.route(re.compile(r"/api/v1/fleet\?wait="), lambda route: None)
        self.page.route("**/api/v1/fleet", lambda route: route.fulfill(json=fleet, headers=headers))
        self.page.reload()
        expect(self.page.locator("#connection")).to_have_text("Live from test, up to 5 s old")

    def test_a_group_shows_its_resources_and_differences(self) -> None:
        self.fleet.publish("edge", "web")
        self.fleet.connect("edge-1")
        self.fleet.publish("edge", "web", "api")
        self.fleet.publish("edge", "api")
        self.open("#view=groups")
        self.page.get_by_role("link", name="edge").click()
        tree = self.page.locator("#group .tree").first
        expect(tree).to_contain_text("ingress")
        expect(tree).to_contain_text("api")
        self.page.get_by_role("link", name="Publications").click()
        # A cluster and its endpoints.
        changes = self.page.locator("#group .change")
        expect(changes.filter(has_text="removed")).to_have_count(2)
        self.page.get_by_label("Compare from publication").select_option("1")
        expect(changes.filter(has_text="added")).to_have_count(2)


if __name__ == "__main__":
    unittest.main()
