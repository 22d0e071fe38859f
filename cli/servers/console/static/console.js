// What all pages share: they update themselves, and their forms show refusals in place.
// Users' text only ever gets into a page as the server has escaped it, or as `textContent`.

import { Failure, pageOf, post, requestPage } from "./requests.js";

const one = (selector, within = document) => within.querySelector(selector);

// --- times: in the browser's zone, unless the reader has chosen UTC

const ownZone = Intl.DateTimeFormat().resolvedOptions().timeZone ?? "UTC";
const zone = localStorage.getItem("zone") === "UTC" ? "UTC" : ownZone;
// Swedish writes dates as ISO 8601 does.
const DAY_AND_TIME = new Intl.DateTimeFormat("sv-SE", { timeZone: zone, dateStyle: "short", timeStyle: "medium" });
const ZONE = new Intl.DateTimeFormat("en", { timeZone: zone, timeZoneName: "short" });
const zoneAt = (ms) => ZONE.formatToParts(ms).find(({ type }) => type === "timeZoneName").value;
const fraction = (ms) => `.${String(ms % 1000).padStart(3, "0")}`;

function localize(root) {
  for (const time of root.querySelectorAll("time[data-ms]")) {
    const ms = Number(time.dataset.ms);
    const rest = "exact" in time.dataset ? fraction(ms) : ` ${zoneAt(ms)}`;
    time.textContent = DAY_AND_TIME.format(ms) + rest;
    time.title = new Date(ms).toISOString();
  }
}

localize(document);
document.addEventListener("fetched", ({ detail }) => localize(detail));
// A time that is typed means what the page shows. One from another zone keeps its meaning.
for (const field of document.querySelectorAll("form[method=get] [name=zone]")) {
  if (field.value.split(" ")[0] !== zone) {
    for (const [name, ms] of Object.entries(JSON.parse(field.dataset.times))) {
      const input = field.form.elements[name];
      input.value = input.defaultValue = DAY_AND_TIME.format(ms) + (ms % 1000 ? fraction(ms) : "");
    }
  }
  field.value = zone === "UTC" ? zone : `${zone} ${-new Date().getTimezoneOffset()}`;
}
if (one("#zone")) {
  const other = one("#zone-switch");
  one("#zone").textContent = `Times are in ${zone}`;
  other.textContent = `Use ${zone === "UTC" ? ownZone : "UTC"}`;
  other.hidden = ownZone === "UTC";
  other.addEventListener("click", () => {
    localStorage.setItem("zone", zone === "UTC" ? "own" : "UTC");
    location.reload();
  });
}

// --- tables: a narrow screen shows each cell beside its column's title

function label(root) {
  for (const table of root.querySelectorAll(".card:not(.records) > .scroll > table")) {
    const titles = [...table.tHead.rows[0].cells].map((cell) => (one(".unseen", cell) ? "" : cell.textContent));
    table.classList.add("labelled");
    for (const cell of table.querySelectorAll("tbody > tr > *")) cell.dataset.label = cell.colSpan > 1 ? "" : titles[cell.cellIndex];
  }
}

label(document);
document.addEventListener("fetched", ({ detail }) => label(detail));

// --- updates

const OWN_STATE = ["open", "aria-busy"];
const keyOf = (node) => (node.nodeType === Node.ELEMENT_NODE && (node.id || node.dataset.key)) || "";

// Changes only what differs, so that the focus, selections and transitions stay.
function patch(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return;
  }
  if (old.isEqualNode(fresh)) return;
  for (const { name } of [...old.attributes]) {
    if (!OWN_STATE.includes(name) && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (!OWN_STATE.includes(name) && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  let next = old.firstChild;
  for (const child of [...fresh.childNodes]) {
    if (next && next.nodeName === child.nodeName && keyOf(next) === keyOf(child)) {
      patch(next, child);
      next = next.nextSibling;
    } else if (next) {
      const replaced = next;
      next = next.nextSibling;
      replaced.replaceWith(child);
    } else {
      old.append(child);
    }
  }
  while (next) {
    const removed = next;
    next = next.nextSibling;
    removed.remove();
  }
}

function trouble(text, link) {
  const banner = one("#trouble");
  const whole = link ? `${text} ${link.textContent}` : text;
  if (banner.textContent !== whole) banner.replaceChildren(...(link ? [`${text} `, link] : [text]));
  banner.hidden = !text;
  document.body.classList.toggle("stale", Boolean(text));
}

function show(page, selector) {
  for (const old of document.querySelectorAll(selector)) {
    const fresh = page.getElementById(old.id);
    if (fresh && !one("dialog[open]", old)) patch(old, fresh);
  }
}

// The forms of a page only work in the session that has rendered it.
const sessionOf = (page) => one(".user [name=token]", page)?.value;

const everyMs = Number(document.body.dataset.every);
let timer = 0;
let asked = 0;

// Unlike a reload, this never sends a form again.
const openAgain = () => location.replace(location.pathname + location.search);
// The statuses of errors that may end without the user doing anything here.
const MAY_PASS = ["403", "404", "503"];
const statusOf = (page) => one("main", page)?.dataset.status;
const liveParts = () => [...document.querySelectorAll("[data-live]")];

// Returns whether the page has to be opened again.
async function refresh(turn) {
  const hasFailed = statusOf(document) !== "200";
  const isWhole = MAY_PASS.includes(statusOf(document)) || liveParts().length > 0;
  const response = await requestPage(isWhole ? location.href : document.body.dataset.statusUrl, { isLive: true });
  if (response.status === 401 || (response.ok && response.headers.has("Content-Disposition"))) {
    response.body.cancel();
    return true;
  }
  const page = await pageOf(response);
  if (turn !== asked) return false;
  const [shown, current] = [document, page].map(sessionOf);
  if (shown && current && shown !== current) return true;
  if (hasFailed && !isWhole) {
    trouble("");
    show(page, "#pulse");
  } else if (statusOf(page) === "200") {
    // It works again, or has become another page, such as a login form.
    if (hasFailed || liveParts().some(({ id }) => !page.getElementById(id))) {
      if (!one("dialog[open]")) return true;
      throw new Failure("This page has changed.");
    }
    trouble("");
    show(page, "[data-frame], [data-live]");
  } else if (hasFailed) {
    trouble("");
    show(page, "[data-frame], #problem");
  } else {
    const link = one("#log-in", page);
    link?.removeAttribute("class");
    trouble(`${one("#error", page)?.textContent ?? "This page has failed."} What is below is out of date.`, link);
    show(page, "[data-frame]");
  }
  return false;
}

async function update() {
  clearTimeout(timer);
  if (!everyMs || document.hidden) return;
  const turn = ++asked;
  try {
    if (await refresh(turn)) return openAgain();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (turn === asked) trouble(`${error.message} What is below is out of date.`);
  }
  if (turn === asked) timer = setTimeout(update, everyMs);
}

timer = setTimeout(update, everyMs);
document.addEventListener("visibilitychange", update);

// --- forms

let toastTimer = 0;

function toast(text) {
  one("#toast").textContent = text;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => (one("#toast").textContent = ""), Math.max(6000, 80 * text.length));
}

// The console has another token after a restart, and a login form cannot notice that by itself.
async function renewToken(form) {
  const page = await pageOf(await requestPage(form.getAttribute("action"), {}));
  form.elements.token.value = one("[name=token]", page)?.value ?? "";
}

async function act(form, submitter) {
  // A field called "action" would hide the form's property.
  const address = submitter?.getAttribute("formaction") ?? form.getAttribute("action");
  try {
    if (form.closest(".login")) await renewToken(form);
    return await post(address, new URLSearchParams(new FormData(form, submitter)));
  } catch ({ message, status }) {
    if (status === 401) return { error: `${message} Log in again in another tab, and reload this one.` };
    return { error: status && status < 500 ? message : `${message} It may still have been done: check before you try again.` };
  }
}

document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (event.defaultPrevented || form.getAttribute("method") !== "post") return;
  event.preventDefault();
  if (form.ariaBusy) return;
  form.ariaBusy = "true";
  const result = await act(form, event.submitter);
  if (!result.error && !event.submitter?.hasAttribute("data-stays")) {
    // The form stays busy, because it can be clicked until the next page is there.
    sessionStorage.setItem("toast", result.message);
    return location.assign(result.location);
  }
  form.ariaBusy = null;
  const refusal = one(".refusal", form);
  // An open dialog would hide a toast.
  if (refusal && !form.closest("dialog:not([open])")) {
    refusal.textContent = result.error ?? result.message;
    refusal.classList.toggle("good", !result.error);
    refusal.hidden = false;
  } else {
    toast(result.error ?? result.message);
    update();
  }
});

// A page from the browser's history would have its old data, and its busy forms.
addEventListener("pageshow", ({ persisted }) => persisted && openAgain());

if (sessionStorage.getItem("toast")) toast(sessionStorage.getItem("toast"));
sessionStorage.removeItem("toast");

// A part of a dialog may link to a page that has the same part with its current numbers.
async function showDialog(dialog) {
  dialog.showModal();
  const link = one("a[data-from]", dialog);
  if (!link) return;
  try {
    const page = await pageOf(await requestPage(link.href, {}));
    const fresh = page.getElementById(link.parentNode.id);
    if (fresh) patch(link.parentNode, fresh);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
  }
}

document.addEventListener("click", (event) => {
  const { target, detail } = event;
  // The second click of a double click may come after the response, or hit the dialog that the first has opened.
  if (detail > 1 && target.closest("form[method=post] button")) return event.preventDefault();
  if (target.closest("[data-opens]")) showDialog(target.closest("[data-opens]").nextElementSibling);
  target.closest("[data-closes]")?.closest("dialog").close();
});

function clear({ target: dialog }) {
  one("form", dialog).reset();
  one(".refusal", dialog).hidden = true;
}

document.addEventListener("close", clear, true);

// What a form has shown, such as a dry run, cannot be confirmed once the form says something else.
function outdate({ target: { form } }) {
  const id = form?.getAttribute("id");
  for (const part of document.querySelectorAll(`[data-until-changed="${id}"]`)) part.hidden = true;
  for (const part of document.querySelectorAll(`[data-when-changed="${id}"]`)) part.hidden = false;
}

document.addEventListener("input", outdate);
document.addEventListener("change", outdate);

// --- search: the results follow the typing, if they are a part that updates itself

let typing = 0;

document.addEventListener("input", ({ target }) => {
  const form = target.closest("form[data-instant]");
  if (!form || !one("[data-live]")) return;
  clearTimeout(typing);
  typing = setTimeout(() => {
    const query = new URLSearchParams([...new FormData(form)].filter(([, value]) => value));
    history.replaceState(null, "", location.pathname + (query.size ? `?${query}` : ""));
    update();
  }, 200);
});

document.addEventListener("keydown", (event) => {
  const search = one("input[type=search]");
  if (event.key === "/" && search && !event.target.closest("input, textarea, select, dialog")) {
    event.preventDefault();
    search.select();
  }
});

// --- the values of a plot under the pointer

const tip = Object.assign(document.createElement("div"), { className: "tip", hidden: true });
document.body.append(tip);

document.addEventListener("pointermove", ({ target, clientX }) => {
  const plot = target.closest?.("svg[data-tips]");
  tip.hidden = !plot;
  if (!plot) return;
  const box = plot.getBoundingClientRect();
  const distance = ([share]) => Math.abs(box.left + share * box.width - clientX);
  const [share, ms, text] = JSON.parse(plot.dataset.tips).reduce((a, b) => (distance(b) < distance(a) ? b : a));
  tip.textContent = `${DAY_AND_TIME.format(ms).slice(11)} ${zoneAt(ms)}: ${text}`;
  const left = box.left + share * box.width - tip.offsetWidth / 2;
  tip.style.left = `${Math.max(4, Math.min(left, innerWidth - tip.offsetWidth - 20))}px`;
  tip.style.top = `${box.top - tip.offsetHeight}px`;
});
