// Continues a search or a live tail, one request after the other, and colours JSON.
// Without it, the link at the end of the list makes the next step.

import { Failure, pageOf, requestPage } from "./requests.js";

const LIVE_MS = 1000;
const RETRY_MS = 2000;
const LIVE_ROWS = 500;
const NOTICES_MAX = 10;
const COLOURED_MAX = 50000;
const TOKEN = /("(?:[^"\\]|\\.)*"?)(\s*:)?|-?\d[\d.eE+-]*|true|false|null/g;
const byId = (id, root = document) => root.getElementById(id);
const lasting = (page) => [...page.querySelectorAll("#problems [data-stays]")];

function colour(root) {
  for (const pre of root.querySelectorAll("pre.json")) {
    const text = pre.textContent;
    if (pre.childElementCount || text.length > COLOURED_MAX) continue;
    const parts = document.createDocumentFragment();
    let end = 0;
    for (const found of text.matchAll(TOKEN)) {
      const span = document.createElement("span");
      span.className = found[2] ? "token-name" : found[1] ? "token-string" : "token-literal";
      span.textContent = found[1] ?? found[0];
      parts.append(text.slice(end, found.index), span);
      end = found.index + span.textContent.length;
    }
    parts.append(text.slice(end));
    pre.replaceChildren(parts);
  }
}

// The field for an offset or a time is only there while the choice before it needs one.
function followChoice(select) {
  const input = select.form.elements.at;
  const update = () => {
    const hint = select.selectedOptions[0].dataset.hint;
    input.closest("label").hidden = input.disabled = !hint;
    input.required = Boolean(hint);
    input.placeholder = hint ?? "";
  };
  update();
  select.addEventListener("change", () => {
    input.value = "";
    update();
  });
}

function search(rows) {
  const isLive = "tail" in rows.dataset;
  const limit = Number(rows.dataset.limit);
  const toggle = byId("toggle");
  let running = null;
  let passed = 0;
  let cut = 0;

  const next = () => byId("status").dataset.next;
  const wantsMore = () => next() && (isLive || rows.rows.length < limit);
  const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

  function show() {
    const state = running ? "running" : wantsMore() ? "stopped" : next() ? "full" : "done";
    byId("search").dataset.state = state;
    toggle.hidden = !wantsMore();
    toggle.textContent = running ? "Stop" : "Continue";
    byId("count").textContent = (rows.rows.length + cut).toLocaleString("en");
    byId("cut").hidden = !cut;
    byId("cut").firstElementChild.textContent = LIVE_ROWS;
    byId("passed").hidden = !passed;
    byId("passed").firstElementChild.textContent = passed.toLocaleString("en");
    if (!isLive) linkDownload();
  }

  function linkDownload() {
    const link = byId("download-shown");
    const address = new URL(link.href);
    const ranges = new Map();
    for (const { dataset } of rows.rows) {
      const offset = BigInt(dataset.offset);
      const [low, high] = ranges.get(dataset.partition) ?? [offset, offset];
      ranges.set(dataset.partition, [offset < low ? offset : low, offset > high ? offset : high]);
    }
    address.searchParams.delete("range");
    for (const [partition, [low, high]] of ranges) {
      address.searchParams.append("range", `${partition}:${low}-${high}`);
    }
    link.href = address;
    link.hidden = !ranges.size;
  }

  async function step(signal) {
    const address = new URL(next(), location);
    if (!isLive) address.searchParams.set("room", limit - rows.rows.length);
    const response = await requestPage(address, { signal, isLive });
    const page = await pageOf(response);
    if (signal.aborted) return;
    if (!byId("status", page)) throw new Failure(byId("error", page)?.textContent ?? "The search has failed.", response.status);
    const found = [...byId("records", page).rows];
    if (isLive) rows.prepend(...found.reverse());
    else rows.append(...found);
    for (; isLive && rows.rows.length > LIVE_ROWS; cut++) rows.lastElementChild.remove();
    // What an earlier step could not search is still missing from the result.
    const fresh = lasting(page).map((notice) => notice.textContent);
    const earlier = lasting(document).filter((notice) => !fresh.includes(notice.textContent));
    byId("problems", page).append(...earlier.slice(0, NOTICES_MAX));
    for (const id of ["status", "problems", "more"]) byId(id).replaceWith(byId(id, page));
    // The links stay, so that no click gets lost.
    for (const link of byId("downloads").children) link.href = byId(link.id, page)?.href ?? link.href;
    if (!byId("download-all") && byId("download-all", page)) byId("downloads").append(byId("download-all", page));
    passed += Number(byId("status").dataset.passed);
  }

  async function run() {
    const own = (running = new AbortController());
    show();
    while (!own.signal.aborted && wantsMore()) {
      const { left, stalled } = byId("status").dataset;
      if (stalled) await sleep(RETRY_MS);
      else if (isLive && (left === "0" || !rows.dataset.filtered)) await sleep(LIVE_MS);
      if (isLive && document.hidden) {
        await sleep(LIVE_MS);
        continue;
      }
      try {
        await step(own.signal);
        byId("search-trouble").hidden = true;
      } catch (error) {
        if (own.signal.aborted) break;
        if (!(error instanceof Failure)) throw error;
        const mayPass = [0, 429, 503].includes(error.status);
        byId("search-trouble").textContent = mayPass ? `${error.message} Trying again.` : error.message;
        byId("search-trouble").hidden = false;
        if (!mayPass) break;
        await sleep(RETRY_MS);
      }
      show();
    }
    if (running === own) running = null;
    show();
  }

  toggle.addEventListener("click", () => {
    if (!running) return run();
    running.abort();
    running = null;
    show();
  });
  run();
}

addEventListener("DOMContentLoaded", () => {
  document.querySelectorAll("pre.json:not(details pre)").forEach((pre) => colour(pre.parentNode));
  document.addEventListener("toggle", (event) => colour(event.target), true);
  document.querySelectorAll("select[data-with-at]").forEach(followChoice);
  if (byId("records")) search(byId("records"));
});
