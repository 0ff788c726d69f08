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
    page.locator(".jp-Notebook .cm-content").first.fill("import os; print(f'{6 * 7} on {os.uname()[1]}')")
    page.keyboard.press("Shift+Enter")
    # The element is there before its text is.
    print(page.locator(".jp-OutputArea-output", has_text=" on ").first.inner_text())
