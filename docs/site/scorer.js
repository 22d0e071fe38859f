// Ranks search results. Sphinx finds whole pages, and scores them by their best single word.
// This leads each result to the heading with the most words of the query, and puts guides first.
var Scorer = {
  objNameMatch: 11,
  objPartialMatch: 6,
  objPrio: {},
  objPrioDefault: 0,
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,

  stems(text) {
    const stemmer = new Stemmer();
    const words = splitQuery(text.toLowerCase()).filter((word) => !stopwords.has(word));
    return words.map((word) => stemmer.stemWord(word));
  },

  // A match of 1 is a heading with all words of the query, and no others.
  bestHeading(page, query) {
    const wanted = Scorer.stems(query);
    let best = { match: 0 };
    for (const [heading, places] of Object.entries(Search._index.alltitles)) {
      const place = places.find(([file]) => Search._index.docnames[file] === page);
      if (!place) continue;
      const words = Scorer.stems(heading);
      const common = wanted.filter((word) => words.includes(word)).length;
      const match = (0.9 * common) / wanted.length + (0.1 * common) / words.length;
      if (match > best.match) best = { match, heading, anchor: place[1] };
    }
    return best;
  },

  score(result) {
    const [page, title, , , score, , kind] = result;
    const query = new URLSearchParams(location.search).get("q").trim();
    if (kind === "object") {
      if (title === query) return 100;
      return page.startsWith("docs/api/") && title.endsWith(`.${query}`) ? 40 : 0;
    }
    const bonus = /^docs\/(start|use|operate)\//.test(page) ? 12 : 0;
    if (kind !== "text") return score + bonus;
    const { match, heading, anchor } = Scorer.bestHeading(page, query);
    if (anchor && match > 0.4) {
      result[1] = `${title} > ${heading}`;
      result[2] = `#${anchor}`;
    }
    return score + bonus + 40 * match;
  },
};
