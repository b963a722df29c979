"""The generated pages of the manual match the programs."""

import unittest

import reference


class ReferenceTest(unittest.TestCase):
    def test_generated_pages_are_current(self) -> None:
        for path, page in reference.pages():
            with self.subTest(path.name):
                self.assertEqual(path.read_text().splitlines(), page.splitlines(), "run `make reference`")
