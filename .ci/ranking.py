"""Ranks the test modules by how likely they are to notice a change, without running any.

Three signs count, since each misses what another sees: how directly a test module imports the
changed one, how near it lies in the tree, and how many rare words it shares with the changed lines.
"""

import math
import re
from collections import Counter, defaultdict
from collections.abc import Mapping
from os.path import commonpath
from pathlib import Path

import grimp

IMPORTS_MAX = 6
"""The longest chain of imports that is followed."""
Scores = Mapping[Path, float]


def module_name(path: Path) -> str:
    return ".".join(path.with_suffix("").parts).removesuffix(".__init__")


def words_of(text: str) -> Counter[str]:
    """Count the identifiers, and the words that they consist of."""
    found = Counter[str]()
    for name, count in Counter(re.findall(r"[A-Za-z]\w{2,}", text)).items():
        for word in {name, *re.findall(r"[A-Z]?[a-z]{3,}|[A-Z]{3,}", name)}:
            found[word.lower().removesuffix("s")] += count
    return found


def fused(rankings: list[list[Path]]) -> list[Path]:
    """Merge rankings, so that the top of any one stays near the top (reciprocal rank fusion)."""
    scores = defaultdict[Path, float](float)
    for ranking in rankings:
        for rank, path in enumerate(ranking):
            scores[path] += 1 / (rank + 5)
    return best_first(scores)


def best_first(scores: Scores) -> list[Path]:
    return sorted([path for path in scores if scores[path] > 0], key=lambda path: -scores[path])


class Ranking:
    """An index of the test modules' words and imports."""

    def __init__(self, tests: Mapping[Path, str], imports: grimp.ImportGraph) -> None:
        self._imports = imports
        self._words = {path: words_of(f"{path} {text}") for path, text in tests.items()}
        self._modules_with = Counter(word for words in self._words.values() for word in words)

    def of(self, changed: Path, lines: str) -> list[Path]:
        """Return the test modules for a file, given its changed `lines` and those around them."""
        signs = [self._by_imports(changed), self._by_words(f"{changed} {lines}")]
        rankings = [best_first(scores) for scores in signs]
        by_folder = {test: _nearness(changed, test) for test in fused(rankings)}
        return fused([*rankings, best_first(by_folder)])

    def _by_imports(self, changed: Path) -> Scores:
        """Pass a score on to importers. A module with many imports has less to do with each."""
        graph, total = self._imports, defaultdict[str, float](float)
        reached = dict.fromkeys({module_name(changed)} & graph.modules, 1.0)
        for _ in range(IMPORTS_MAX):
            importers = defaultdict[str, float](float)
            for name, score in reached.items():
                for importer in graph.find_modules_that_directly_import(name):
                    importers[importer] += score
            reached = {}
            for name, score in importers.items():
                reached[name] = score / (2 + len(graph.find_modules_directly_imported_by(name)))
                total[name] += reached[name]
        return {path: total[module_name(path)] for path in self._words}

    def _by_words(self, text: str) -> Scores:
        """Score as a search engine does (BM25), with the text as the query."""
        rarity = {
            word: math.log((1 + len(self._words)) / self._modules_with[word])
            for word in words_of(text).keys() & self._modules_with.keys()
        }
        usual = sum(map(len, self._words.values())) / len(self._words)
        scores = {}
        for path, words in self._words.items():
            damping = 0.5 + len(words) / usual
            shared = sorted(rarity.keys() & words.keys())
            scores[path] = sum(rarity[w] * words[w] / (words[w] + damping) for w in shared)
        return scores


def _nearness(changed: Path, test: Path) -> int:
    """Count the folders in common, since `tests` has the folders of the code, and a common name."""
    mirrored = changed if changed.is_relative_to("tests") else "tests" / changed
    shared = commonpath([mirrored.parent, test.parent]).count("/")
    names = (f"test_{changed.stem}", f"test_{changed.parent.name}")
    return shared + 2 * (shared > 0 and test.stem.startswith(names))
