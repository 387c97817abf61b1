"""Drives headless Chromium with the DevTools protocol over a pipe, which needs no port and no library.

With `--remote-debugging-pipe`, Chromium reads JSON from file descriptor 3 and writes JSON to 4. A zero byte ends each message.
See https://chromedevtools.github.io/devtools-protocol/
"""

from __future__ import annotations

import base64
import contextlib
import json
import os
import select
import shutil
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

PROGRAM = "/usr/bin/chromium"
OPTIONS = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--remote-debugging-pipe", "--no-startup-window", "--disable-extensions",
    # Each window would load its address bar's two pop-ups as web pages, which costs more than the page under test.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
)  # fmt: skip
ANSWER_S = 60.0
KEYS = {"Tab": 9, "Enter": 13}

NAVIGATION_ERRORS = ("Inspected target navigated", "Execution context was destroyed", "Cannot find default execution context")
"""The errors with which Chromium refuses a script while the tab changes to another page."""


class PageReplaced(Exception):
    """The tab changed to another page before a script could finish."""


def is_there() -> bool:
    return shutil.which(PROGRAM) is not None


class Chromium:
    """A browser with its own profile. Tabs share no cookies unless they are opened with `own_cookies=False`."""

    def __init__(self, profile: Path, enter: Sequence[str] = ()) -> None:
        """`enter` is a command prefix that puts the browser into a host's network."""
        profile.mkdir()
        self._number = 0
        self._buffer = b""
        self.problems: list[str] = []
        """The exceptions that the pages' scripts threw, and the logged errors, such as Content Security Policy violations."""
        theirs_in, ours_out = os.pipe()
        ours_in, theirs_out = os.pipe()
        self._out, self._in = ours_out, ours_in
        options = [*OPTIONS, f"--user-data-dir={profile}", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        # The pipes have arbitrary descriptor numbers, so bash moves them to 3 and 4, where Chromium expects them.
        line = f'exec "$0" "$@" 3<&{theirs_in} 4>&{theirs_out}'
        self._process = subprocess.Popen(
            [*enter, "bash", "-c", line, PROGRAM, *options],
            pass_fds=(theirs_in, theirs_out),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            # Linux shares the processor between sessions (sched(7)), and each command on a lab's host has one of its own.
            start_new_session=True,
        )
        os.close(theirs_in)
        os.close(theirs_out)

    def tab(self, *, width: int = 1280, height: int = 900, dark: bool = False, own_cookies: bool = True) -> Tab:
        where = {"browserContextId": self.call("Target.createBrowserContext")["browserContextId"]} if own_cookies else {}
        target = self.call("Target.createTarget", url="about:blank", **where)["targetId"]
        session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        return Tab(self, session, width, height, dark=dark)

    def call(self, method: str, session: str = "", **parameters: Any) -> dict[str, Any]:
        self._number += 1
        message = {"id": self._number, "method": method, "params": parameters} | ({"sessionId": session} if session else {})
        os.write(self._out, json.dumps(message).encode() + b"\0")
        until_s = time.monotonic() + ANSWER_S
        while True:
            answer = self._read(until_s, method)
            if answer.get("id") == self._number:
                if answer.get("error", {}).get("message", "").startswith(NAVIGATION_ERRORS):
                    raise PageReplaced(f"{method}: {answer['error']}")
                assert "error" not in answer, f"{method}: {answer['error']}"
                result: dict[str, Any] = answer["result"]
                return result
            self._notice(answer)

    def _notice(self, event: dict[str, Any]) -> None:
        if event.get("method") == "Runtime.exceptionThrown":
            self.problems.append(json.dumps(event["params"]["exceptionDetails"]))
        elif event.get("method") == "Log.entryAdded" and event["params"]["entry"]["level"] == "error":
            self.problems.append(event["params"]["entry"]["text"])

    def _read(self, until_s: float, what: str) -> dict[str, Any]:
        while b"\0" not in self._buffer:
            ready, _, _ = select.select([self._in], [], [], max(0.0, until_s - time.monotonic()))
            assert ready, f"Chromium did not answer to {what}"
            data = os.read(self._in, 1 << 20)
            assert data, "Chromium has ended"
            self._buffer += data
        text, _, self._buffer = self._buffer.partition(b"\0")
        message: dict[str, Any] = json.loads(text)
        return message

    def close(self) -> None:
        self._process.terminate()
        self._process.wait(20)
        os.close(self._in)
        os.close(self._out)


class Tab:
    """A browser tab that tests use as a person does, through the visible text and the keyboard."""

    def __init__(self, browser: Chromium, session: str, width: int, height: int, *, dark: bool) -> None:
        self._browser = browser
        self._session = session
        for domain in ("Page", "Runtime", "Log"):
            self.call(f"{domain}.enable")
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 600)
        scheme = [{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}]
        self.call("Emulation.setEmulatedMedia", features=scheme)

    def call(self, method: str, **parameters: Any) -> dict[str, Any]:
        return self._browser.call(method, self._session, **parameters)

    def open(self, address: str) -> None:
        self.call("Page.navigate", url=address)

    def load(self, address: str) -> None:
        self._await_new_page(lambda: self.open(address))

    def reload(self) -> None:
        self._await_new_page(lambda: self.call("Page.reload"))

    def click(self, label: str) -> None:
        """Click the link or button with this label, and wait for the page that it leads to."""
        find = f"[...document.querySelectorAll('a, button')].find((each) => each.innerText === {json.dumps(label)})"
        assert self.run(f"{find} !== undefined"), f"there is no {label!r} on:\n{self.text()}"
        self._await_new_page(lambda: self.run(f"{find}.click()"))

    def fill(self, field_id: str, text: str) -> None:
        self.run(f"document.getElementById({json.dumps(field_id)}).value = {json.dumps(text)}")

    def close(self) -> None:
        self.call("Page.close")

    def _await_new_page(self, leave: Callable[[], object]) -> None:
        self.run("window.isLeft = true")
        with contextlib.suppress(PageReplaced):
            leave()
        until_s = time.monotonic() + ANSWER_S
        while time.monotonic() < until_s:
            with contextlib.suppress(PageReplaced):
                if self.run("!window.isLeft && document.readyState === 'complete'"):
                    return
            time.sleep(0.1)
        raise AssertionError(f"no other page has replaced:\n{self.text()}")

    def run(self, script: str) -> Any:
        """Evaluate a JavaScript expression on the page, and return its value."""
        answer = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    def text(self) -> str:
        """Return the visible text, or "" while a page is loading. A page has text before it has its style and its script."""
        try:
            return str(self.run("document.readyState === 'complete' ? document.body.innerText : ''"))
        except PageReplaced:
            return ""

    def wait(self, *words: str, within_s: float = 30.0) -> float:
        """Wait until the page shows all the words, and return how many seconds that took."""
        self.call("Page.bringToFront")  # A hidden tab is not kept current.
        begun_s = time.monotonic()
        while not all(word in self.text() for word in words):
            assert time.monotonic() < begun_s + within_s, f"{words} did not appear within {within_s:g} s on:\n{self.text()}"
            time.sleep(0.1)  # Reading the text makes the browser lay out the page, which competes with loading it.
        return time.monotonic() - begun_s

    def press(self, key: str) -> None:
        text = {"text": "\r"} if key == "Enter" else {}
        names = {"key": key, "code": key, "windowsVirtualKeyCode": KEYS[key], **text}
        self.call("Input.dispatchKeyEvent", type="keyDown", **names)
        self.call("Input.dispatchKeyEvent", type="keyUp", **names)

    def go_to(self, label: str) -> None:
        """Press Tab until the link or button with this label has the focus, then press Enter."""
        for _ in range(80):
            self.press("Tab")
            if str(self.run("document.activeElement.innerText")).startswith(label):
                self.press("Enter")
                return
        raise AssertionError(f"Tab does not lead to {label!r} on:\n{self.text()}")

    def screenshot(self, path: Path) -> None:
        data = self.call("Page.captureScreenshot", format="png", captureBeyondViewport=False)["data"]
        path.write_bytes(base64.b64decode(data))
