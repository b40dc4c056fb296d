"""A child process with line-based input and output, and its resource usage on Linux."""

import queue
import subprocess
import threading
import time
from pathlib import Path


class BenchmarkError(Exception):
    """A program failed or timed out, so the figures would be meaningless."""


class Process:
    def __init__(self, name: str, command: list[str]) -> None:
        self._name = name
        self._child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        # A thread drains the pipe, so that the child never blocks on it. `None` marks the end of the output.
        self._lines: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        threading.Thread(target=self._drain_output, daemon=True).start()

    def close(self) -> None:
        self._child.kill()
        self._child.wait()

    def write_line(self, line: str) -> None:
        assert self._child.stdin is not None
        self._ensure_running()
        self._child.stdin.write(f"{line}\n".encode())
        self._child.stdin.flush()

    def has_output(self) -> bool:
        return not self._lines.empty()

    def read_line(self, awaited: str, deadline: float) -> str:
        """Returns the next line. `awaited` describes it in errors, and `deadline` is a `time.monotonic()` value."""
        try:
            line = self._lines.get(timeout=max(0, deadline - time.monotonic()))
        except queue.Empty:
            raise BenchmarkError(f"{self._name}: timed out waiting for {awaited}") from None
        if line is None:
            raise BenchmarkError(f"{self._name}: exited before {awaited}")
        return line.decode().strip()

    def cpu_seconds(self) -> float:
        self._ensure_running()
        # This is the ID that clock_getcpuclockid(3) returns. The times in /proc only have a resolution of 10 ms.
        return time.clock_gettime(~self._child.pid << 3 | 2)

    def mebibytes(self, field: str) -> float:
        """Reads a memory field of /proc/PID/status, such as `VmRSS`."""
        self._ensure_running()
        lines = Path(f"/proc/{self._child.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(field)) / 1024

    def is_runnable(self) -> bool:
        """Whether any thread is running or waiting for a core."""
        try:
            threads = Path(f"/proc/{self._child.pid}/task").glob("*/status")
            return any("State:\tR" in thread.read_text() for thread in threads)
        except OSError:
            # A thread has just exited, so the process was active.
            return True

    def _ensure_running(self) -> None:
        if self._child.poll() is not None:
            raise BenchmarkError(f"{self._name}: exited with status {self._child.returncode}")

    def _drain_output(self) -> None:
        assert self._child.stdout is not None
        for line in self._child.stdout:
            self._lines.put(line)
        self._lines.put(None)
