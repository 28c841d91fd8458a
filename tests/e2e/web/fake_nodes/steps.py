"""What a user does on several pages."""

from playwright.sync_api import Page, expect

from tests.e2e.web.test_stacks import button, type_file


def deploy(page: Page, text: str) -> None:
    """Replace the file in the editor, and deploy it."""
    type_file(page, text)
    button(page, "Plan").click()
    button(page, "Deploy").click()
    expect(page.get_by_role("heading", name="Progress")).to_be_visible()
    expect(button(page, "Plan")).to_have_count(0)
