"""Parts of the test runner."""
