"""Times the fleet page with 10,000 nodes, on Linux. `cargo xtask page --measure` runs it."""

import os
import statistics
import time
import urllib.request
from pathlib import Path

from fleet import Fleet
from playwright.sync_api import Browser, sync_playwright

GROUPS = [("mesh", "web", 9_487), ("api", "web", 500), ("edge", "invalid", 9), ("batch", "slow", 4)]
RUNS = 5
# The server answers from its last reading for a second.
PAUSE = 1.2
# The time from the start of the navigation to the end of the first frame with this number of rows.
FIRST_VIEW = """
window.firstView = new Promise((resolve) => {
  new MutationObserver(() => {
    if (document.querySelector("#node-list:has(.row)")?.ariaRowCount >= %d)
      requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
  }).observe(document, { attributes: true, childList: true, subtree: true });
});
"""


def cpu(fleet: Fleet, action) -> float:
    """The milliseconds of CPU that the control plane and its clients use during an action."""

    def by_thread() -> dict:
        files = Path(f"/proc/{fleet.process.pid}/task").glob("*/schedstat")
        return {file: int(file.read_text().split()[0]) / 1e6 for file in files}

    before = by_thread()
    action()
    time.sleep(0.1)
    return sum(used - before.get(thread, 0) for thread, used in by_thread().items())


def update(fleet: Fleet, group: str) -> float:
    """The CPU time of the page's request after a publication for this group."""
    fleet.publish(group, "web", f"new-{time.monotonic_ns()}")
    while cpu(fleet, lambda: time.sleep(PAUSE)) > 5:
        pass
    return cpu(fleet, lambda: urllib.request.urlopen(f"{fleet.address}api/v1/fleet").read())


def first_view(fleet: Fleet, browser: Browser, rows: int) -> float:
    with browser.new_context(viewport={"width": 1400, "height": 800}) as context:
        page = context.new_page()
        page.add_init_script(FIRST_VIEW % rows)
        time.sleep(PAUSE)
        page.goto(fleet.address, wait_until="commit")
        time.sleep(PAUSE)
        return page.evaluate("window.firstView")


def report(title: str, measure) -> None:
    times = [measure() for _ in range(RUNS)]
    print(f"{title:<44} {statistics.median(times):6.1f} ms ({min(times):.1f} to {max(times):.1f})")


def main(fleet: Fleet) -> None:
    for group, cluster, nodes in GROUPS:
        fleet.publish(group, cluster)
        fleet.connect(*[f"{group}-{number}" for number in range(nodes)])
    report("server CPU per second without a reader", lambda: cpu(fleet, lambda: time.sleep(0.9)))
    report("server CPU per update, 9,487 nodes changed", lambda: update(fleet, "mesh"))
    report("server CPU per update, 500 nodes changed", lambda: update(fleet, "api"))
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=os.environ["CHROMIUM_BIN"])
        report("first view, with an empty browser cache", lambda: first_view(fleet, browser, 1))
        report("the same until all nodes are listed", lambda: first_view(fleet, browser, 10_000))


if __name__ == "__main__":
    control_plane = Fleet()
    try:
        main(control_plane)
    finally:
        control_plane.kill()
