"""Collects the figures from several starts, and prints their medians as Markdown tables."""

import statistics
from collections import defaultdict

from fleet import Cost


class Table:
    def __init__(self, title: str, rows: list[str]) -> None:
        self._title = title
        # Each cell has one value per start.
        self._rows: dict[str, dict[str, list[float]]] = {row: defaultdict(list) for row in rows}

    def add(self, row: str, column: str, value: float) -> None:
        self._rows[row][column].append(value)

    def __str__(self) -> str:
        baseline = next(iter(self._rows.values()))
        lines = [f"| {self._title} | {' | '.join(baseline)} |", "|---|" + "--:|" * len(baseline)]
        for name, row in self._rows.items():
            cells = []
            for column, baseline_values in baseline.items():
                value = statistics.median(row[column])
                baseline_value = statistics.median(baseline_values)
                cell = f"{value:.1f}" if value < 100 else f"{value:,.0f}"
                if row is not baseline and baseline_value > 0:
                    cell += f" ({value / baseline_value:.2f})"
                cells.append(cell)
            lines.append(f"| `{name}` | {' | '.join(cells)} |")
        return "\n".join(lines)


class Results:
    """The tables for one model size."""

    def __init__(self, rows: list[str]) -> None:
        self.cpu = Table("CPU time, ms", rows)
        self.delay = Table("delay, ms", rows)
        self.memory = Table("memory, MiB", rows)
        self.traffic = Table("kB per proxy", rows)

    def add_costs(self, row: str, phase: str, costs: list[Cost]) -> None:
        """Summarizes the repetitions of a phase within one start."""
        # A median would leave out Go's garbage collector, which runs during only some of the edits.
        self.cpu.add(row, phase, statistics.mean(cost.cpu_ms for cost in costs))
        self.traffic.add(row, phase, statistics.mean(cost.kilobytes_per_proxy for cost in costs))
        delays = [cost.delay_ms for cost in costs if cost.delay_ms is not None]
        if delays:
            self.delay.add(row, phase, statistics.median(delays))

    def __str__(self) -> str:
        return "\n\n".join(str(table) for table in [self.cpu, self.delay, self.memory, self.traffic])
