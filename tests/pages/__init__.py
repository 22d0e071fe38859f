"""The commands of the manual, run as they are printed.

`blocks` reads the code blocks, `machines` are where they are typed, and a `Reader` goes through
a page from top to bottom. It types every block that the test does not treat otherwise, so a new
block is run without a change to the test. `test_coverage` checks that the pages have such a test,
and `test_references` that the links and files which any page names exist.
"""
