"""With real Envoys, the page and the CLI name the change that did the harm, and claim nothing that the server does not know."""

import json
import os
import re
import signal
import socket
import subprocess

from playwright.sync_api import expect
from serve import COMMAND_TOKEN, TYPES, ServeTest, free_port, portolan, wait_until

ADS = {"ads": {}, "resource_api_version": "V3"}
# The checks do not compile Lua, so only Envoy rejects this script.
BAD_SCRIPT = "this is no script"


def script(**source):
    kind = f"{TYPES}.extensions.filters.http.lua.v3.LuaPerRoute"
    return {"envoy.filters.http.lua": {"@type": kind, "source_code": source}}


def address(port):
    return {"socket_address": {"address": "127.0.0.1", "port_value": port}}


def listener(name, port):
    filters = [
        {"name": f"envoy.filters.http.{kind}", "typed_config": {"@type": f"{TYPES}.extensions.filters.http.{kind}.v3.{kind.title()}"}}
        for kind in ["lua", "router"]
    ]
    manager = {
        "@type": f"{TYPES}.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": name,
        "rds": {"route_config_name": "routes", "config_source": ADS},
        "http_filters": filters,
    }
    chain = {"filters": [{"name": "manager", "typed_config": manager}]}
    return {"@type": f"{TYPES}.config.listener.v3.Listener", "name": name, "address": address(port), "filter_chains": [chain]}


def cluster(name, ports):
    endpoints = [{"lb_endpoints": [{"endpoint": {"address": address(port)}}]} for port in ports]
    return [
        {"@type": f"{TYPES}.config.cluster.v3.Cluster", "name": name, "type": "EDS", "eds_cluster_config": {"eds_config": ADS}},
        {"@type": f"{TYPES}.config.endpoint.v3.ClusterLoadAssignment", "cluster_name": name, "endpoints": endpoints},
    ]


class BlameTest(ServeTest):
    """A test edits `listeners`, `routes` and `clusters`, and then calls `edit`. The Envoys share the listeners' ports."""

    def setUp(self):
        super().setUp()
        self.listeners = {"ingress": free_port()}
        self.routes = {name: {"route": {"cluster": "web"}} for name in ["cart", "search", "root"]}
        self.clusters = {"web": [free_port()], "spare": [free_port()]}
        self.write_source()

    def write_source(self):
        routes = [
            {"name": name, "match": {"prefix": "/" + name.removeprefix("root")}, **fields}
            for name, fields in self.routes.items()
        ]
        hosts = [{"name": "shop", "domains": ["*"], "routes": routes}]
        resources = [{"@type": f"{TYPES}.config.route.v3.RouteConfiguration", "name": "routes", "virtual_hosts": hosts}]
        resources += [listener(name, port) for name, port in self.listeners.items()]
        for name, ports in self.clusters.items():
            resources += cluster(name, ports)
        self.write("edge/clusters.json", json.dumps(resources))

    def newest(self):
        """The short ID of the newest configuration."""
        return self.server.entries()[0]["id"][:8]

    def edit(self):
        before = self.newest()
        self.write_source()
        wait_until(lambda: self.newest() != before)
        return self.newest()

    def start_envoy(self, node):
        """Only `edge-1` has a valid script in its environment, and is marked as a canary."""
        port = self.server.xds.split(":")[1]
        command = [os.environ["PORTOLAN_BIN"], "bootstrap", f"--id={node}", "--cluster=edge", f"--port={port}"]
        command.append(f"--metadata=role={'canary' if node == 'edge-1' else 'other'}")
        bootstrap = self.directory / f"{node}.yaml"
        bootstrap.write_bytes(subprocess.check_output(command))
        envoy = subprocess.Popen(
            [os.environ["ENVOY_BIN"], "-c", bootstrap, "--disable-hot-restart", "--concurrency", "1"],
            env={"SCRIPT": "return" if node == "edge-1" else BAD_SCRIPT},
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(envoy.wait)
        self.addCleanup(envoy.kill)
        return envoy

    def start_with_envoys(self, *flags, count=1):
        self.start(*flags)
        self.envoys = [self.start_envoy(f"edge-{number}") for number in range(1, count + 1)]
        self.wait_until_applied(count)
        return self.newest()

    def wait_until_applied(self, count):
        def is_applied():
            nodes = self.server.get("fleet?fresh")["nodes"]
            return [(node["state"], node["types"]) for node in nodes] == [("latest", 4)] * count

        wait_until(is_applied)

    def wait_for_nack(self, kind):
        def is_nacked():
            types = self.server.get("nodes/edge-1")["streams"][0]["types"]
            return any(each["type"] == kind and each["nack"] for each in types)

        wait_until(is_nacked)

    def add_listener_on_used_port(self):
        self.listeners["extra"] = free_port()
        holder = socket.create_server(("127.0.0.1", self.listeners["extra"]))
        self.addCleanup(holder.close)
        change = self.edit()
        self.wait_for_nack("listener")
        return holder, change

    def break_route(self):
        self.routes["cart"]["typed_per_filter_config"] = script(inline_string=BAD_SCRIPT)
        return self.edit()

    def row(self, label, card=None):
        return (card or self.cards).locator(f"[data-key='{label}']")

    def difference(self):
        return self.page.locator(".selection .fields")

    def history(self):
        return portolan(self.server.address, "history", "edge")

    def status(self, *arguments):
        """The output, whatever the verdict is."""
        command = [os.environ["PORTOLAN_BIN"], "status", *arguments, f"--url={self.server.address}"]
        return subprocess.run(command, capture_output=True, text=True, check=False, env={}).stdout

    def test_a_later_edit_of_a_nacked_route_configuration_is_not_blamed_also_after_a_restart(self):
        good = self.start_with_envoys()
        bad = self.break_route()
        self.wait_for_nack("route")
        self.routes["search"]["route"]["timeout"] = "7s"
        self.edit()
        for is_restarted in [False, True]:
            if is_restarted:
                self.server.process.terminate()
                self.server.process.wait()
                self.server.start()
                self.page.goto("about:blank")
            self.open_group()
            expect(self.row("Changed in")).to_contain_text(re.compile(f"{bad}.*1 other rejected change"))
            expect(self.difference()).to_contain_text("this is no script")
            expect(self.difference()).not_to_contain_text("7s")
            expect(self.cards).to_contain_text(f"--to={good}")
            self.assertIn(f"route routes, changed in {bad}", self.history())

    def test_an_edit_that_repairs_one_nack_and_causes_another_is_blamed(self):
        good = self.start_with_envoys()
        self.break_route()
        self.wait_for_nack("route")
        del self.routes["cart"]["typed_per_filter_config"]
        self.routes["search"] = {"direct_response": {"status": 200, "body": {"filename": "missing.html"}}}
        second = self.edit()
        self.open_group()
        expect(self.row("Cause")).to_contain_text("missing.html")
        expect(self.row("Changed in")).to_contain_text(second)
        expect(self.difference()).to_contain_text("missing.html")
        expect(self.cards).to_contain_text(f"--to={good}")
        self.assertIn(f"route routes, changed in {second}", self.history())

    def test_without_steering_a_later_edit_is_not_blamed(self):
        self.server = self.new_server()
        self.server.start_without_steering()
        self.start_envoy("edge-1")
        self.wait_until_applied(1)
        bad = self.break_route()
        self.wait_for_nack("route")
        self.routes["search"]["route"]["timeout"] = "7s"
        self.edit()
        self.open_group()
        expect(self.row("Changed in")).to_contain_text(bad)

    def test_the_repair_of_a_failed_rollout_shows_all_that_the_nodes_got(self):
        good = self.start_with_envoys("--rollout=50%", "--soak=1s", "--quorum=1")
        self.routes["root"]["route"]["cluster"] = "spare"
        self.break_route()
        wait_until(lambda: self.server.entries()[0]["denied"])
        del self.routes["cart"]["typed_per_filter_config"]
        self.edit()
        wait_until(lambda: self.server.entries()[0]["served"])
        self.open_group()
        expect(self.difference().locator("ins")).to_have_text(['"spare"'])
        expect(self.page.locator(".selection")).to_contain_text(f"The nodes ran {good} before")
        self.assertIn(f"1 changed since {good}", self.history())

    def test_each_nack_has_its_own_resource_and_change(self):
        good = self.start_with_envoys()
        _, listener_change = self.add_listener_on_used_port()
        route_change = self.break_route()
        self.wait_for_nack("route")
        self.open_group()
        for message, resource, change, field in [
            ("Address already in use", "listener extra", listener_change, "port_value"),
            ("script load error", "route routes", route_change, "this is no script"),
        ]:
            card = self.page.locator(".card", has_text=message)
            expect(self.row("Resource", card).locator("dd")).to_have_text(resource)
            expect(self.row("Changed in", card)).to_contain_text(change)
            expect(card).to_contain_text(f"--to={good}")
            self.row("Changed in", card).get_by_role("link").click()
            expect(self.difference()).to_contain_text(field)
            expect(self.difference()).to_be_in_viewport()
            self.assertIn(f"{resource}, changed in {change}", self.history())

    def test_a_nack_after_a_resend_has_its_change_and_a_rollback(self):
        self.start_with_envoys()
        holder, repaired = self.add_listener_on_used_port()
        holder.close()
        portolan(self.server.address, "resend-nacked", "edge", "--yes", "--author=ada", "--reason=free")
        self.wait_until_applied(1)
        self.clusters.update({name: [free_port()] for name in ["a", "b", "c"]})
        bad = self.break_route()
        self.open_group()
        expect(self.row("Changed in")).to_contain_text(bad)
        expect(self.cards.locator(".command").first).to_contain_text(re.compile(f"portolan rollback .*--to={repaired}"))
        expect(self.cards.locator(".token").first).to_contain_text("Needs the command token")

    def test_the_last_change_leads_to_the_difference_of_the_endpoints(self):
        self.start_with_envoys()
        self.routes["search"]["route"]["timeout"] = "7s"
        self.edit()
        self.open_group()
        expect(self.difference()).to_contain_text("7s")
        dead_port = free_port()
        self.clusters["web"] = [dead_port]
        self.write_source()
        expect(self.row("Last change")).to_contain_text('Changed the endpoints of "web"')
        expect(self.difference().locator("ins")).to_have_text([str(dead_port)])
        for link, value in [("Changed route routes", '"7s"'), ("Changed the endpoints", str(dead_port))]:
            self.row("Last change").get_by_role("link", name=link).click()
            expect(self.difference().locator("ins")).to_have_text([value])

    def test_frequent_changes_of_endpoints_do_not_hide_a_route_edit(self):
        self.start_with_envoys()
        self.routes["root"]["route"]["cluster"] = "spare"
        harmful = self.edit()
        for number in range(1, 6):
            self.clusters["web"] = [free_port()]
            self.write_source()
            wait_until(lambda number=number: len(self.server.get("groups/edge/history")["updates"]) == number)
        self.open_group()
        expect(self.row("Last change").locator("p")).to_contain_text([harmful, 'Changed the endpoints of "web"'])
        expect(self.difference().locator("ins")).to_have_text(['"spare"'])
        self.assertIn(f"The last other change is {harmful}", self.history())

    def test_a_used_cluster_without_endpoints_is_named_everywhere_with_its_change(self):
        self.start_with_envoys()
        self.open_group()
        ports = self.clusters["web"]
        self.clusters = {"web": [], "spare": []}
        self.write_source()
        expect(self.cards.locator("h2")).to_have_text(["A cluster has no endpoints"])
        expect(self.row("Cause")).to_contain_text('the cluster "web" is in use')
        self.routes["search"]["route"]["timeout"] = "7s"
        self.edit()
        expect(self.difference()).to_contain_text("7s")
        self.row("Changed in").get_by_role("link").click()
        expect(self.row("Changed in").get_by_role("link")).to_have_text('Changed the endpoints of "spare", "web"')
        expect(self.difference().locator("del").last).to_contain_text(str(ports[0]))
        for arguments in [[], ["edge"]]:
            self.assertIn('the cluster "web" is in use', self.status(*arguments))
        self.go_to("Nodes")
        expect(self.page.locator("#problems")).to_contain_text('the cluster "web" is in use')
        expect(self.page.locator("#headline")).to_have_text("A cluster has no endpoints; 1 of 1 on the latest")
        expect(self.page).to_have_title("A cluster has no endpoints; 1 of 1 on the latest")
        self.open_group()
        self.clusters["web"] = ports
        self.write_source()
        expect(self.cards.locator("h2")).to_have_text(["Up to date"])

    def test_after_a_restart_the_page_warns_that_a_frozen_proxy_is_not_listed(self):
        self.start_with_envoys(count=2)
        self.envoys[1].send_signal(signal.SIGSTOP)
        self.server.kill()
        self.server.start()
        self.open()
        caveat = "only knows the nodes that have connected since"
        expect(self.page.locator("#node-list .row")).to_contain_text(["edge-1"])
        expect(self.page.locator("#summary")).to_contain_text(caveat)
        self.open_group()
        expect(self.cards.locator("h2")).to_have_text("Up to date")
        expect(self.cards).to_contain_text(caveat)
        expect(self.cards).not_to_contain_text("Nothing to do")
        expect(self.cards.locator(".good")).to_have_count(0)
        self.assertIn(caveat, self.status())

    def test_a_rollout_with_nacks_below_its_quorum_shows_how_to_stop_it(self):
        self.start_with_envoys("--rollout=100%", "--soak=5m", count=3)
        self.routes["cart"]["typed_per_filter_config"] = script(environment_variable="SCRIPT")
        self.edit()
        self.open_group()
        card = self.page.locator(".card", has_text="Rolling out")
        warning = "2 nodes NACK the change. The quorum is 3, so this will not stop the rollout. Unless more"
        expect(card).to_contain_text(warning)
        expect(card).not_to_contain_text("Wait.")
        expect(card.locator(".command")).to_contain_text(["portolan cancel-rollout"])
        self.assertIn(warning, self.status())
        self.go_to("Nodes")
        expect(self.page.locator("#steering")).to_contain_text(warning)
        expect(self.page).to_have_title(self.page.locator("#headline").inner_text())

    def test_a_rollout_whose_last_step_adds_only_nacking_nodes_completes_with_a_warning(self):
        self.start_with_envoys("--rollout=role=canary", "--soak=1s", count=3)
        self.routes["cart"]["typed_per_filter_config"] = script(environment_variable="SCRIPT")
        bad = self.edit()
        self.open_group()
        title = "A rollout completed despite NACKs"
        card = self.page.locator(".card", has_text=title)
        expect(card).to_contain_text(f"nodes NACK {bad}, but its rollout did not reach the quorum of 3 NACKs")
        expect(card).to_contain_text("roll back with `--to`")
        expect(card).not_to_contain_text("portolan rollback")
        self.assertIn(f"Warning: {title} in edge", self.status())
        self.go_to("Nodes")
        expect(self.page.locator("#problems")).to_contain_text(title)

    def test_a_first_step_whose_only_node_nacks_does_not_pass(self):
        self.start_with_envoys("--rollout=50%", "--soak=1s")
        self.break_route()
        self.open_group()
        card = self.page.locator(".card", has_text="Rolling out: step 1")
        expect(card).to_contain_text("It continues as soon as another node ACKs, and otherwise fails at its timeout")
        self.assertIsNone(self.server.get("steering/edge")["rollout"]["soak_ends"])

    def test_a_browser_signs_in_with_the_token_as_its_password(self):
        token = "the-token-of-the-readers"
        (self.directory / "token").write_text(token)
        self.start(f"--admin-token-file={self.directory / 'token'}")
        self.start_envoy("edge-1")
        self.wait_until_applied(1)
        stranger = self.new_page().request.get(f"{self.server.address}api/v1/fleet")
        self.assertEqual(stranger.status, 401)
        for password in [token, COMMAND_TOKEN]:
            page = self.new_page(http_credentials={"username": "ada", "password": password})
            page.goto(f"{self.server.address}#view=group&name=edge")
            expect(page.locator(".card h2")).to_have_text("Up to date")
            expect(page.locator("#connection")).to_have_text("Live")
