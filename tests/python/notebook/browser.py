"""Opens JupyterLab in Chromium, runs a cell in a new notebook, and prints its output."""

import shutil
import sys

from playwright.sync_api import sync_playwright

with sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
    page = browser.new_page()
    page.set_default_timeout(90_000)
    page.goto(sys.argv[1])
    page.locator(".jp-LauncherCard[data-category=Notebook]").first.click()
    page.get_by_text("| Idle").wait_for()
    page.locator(".jp-Notebook .cm-content").first.fill("import socket; print(6 * 7, 'on', socket.gethostname())")
    page.keyboard.press("Shift+Enter")
    print(page.locator(".jp-OutputArea-output").first.inner_text())
