// What all pages share: they update themselves, and their forms show refusals in place.
// Users' text only ever gets into a page as the server has escaped it, or as `textContent`.
"use strict";

(() => {
  const one = (selector, within = document) => within.querySelector(selector);
  const NO_CONSOLE = "The console does not respond. This page shows what it last knew.";
  const LIMIT_MS = 30000;

  // --- times: in the browser's zone, unless the reader has chosen UTC

  const ownZone = Intl.DateTimeFormat().resolvedOptions().timeZone ?? "UTC";
  const zone = localStorage.getItem("zone") === "UTC" ? "UTC" : ownZone;
  // Swedish writes dates as ISO 8601 does.
  const DAY_AND_TIME = new Intl.DateTimeFormat("sv-SE", { timeZone: zone, dateStyle: "short", timeStyle: "medium" });
  const ZONE = new Intl.DateTimeFormat("en", { timeZone: zone, timeZoneName: "short" });
  const zoneAt = (ms) => ZONE.formatToParts(ms).find(({ type }) => type === "timeZoneName").value;

  function localize(root) {
    for (const time of root.querySelectorAll("time[data-ms]")) {
      const ms = Number(time.dataset.ms);
      const rest = "exact" in time.dataset ? `.${String(ms % 1000).padStart(3, "0")}` : ` ${zoneAt(ms)}`;
      time.textContent = DAY_AND_TIME.format(ms) + rest;
      time.title = new Date(ms).toISOString();
    }
  }

  localize(document);
  document.addEventListener("fetched", ({ detail }) => localize(detail));
  // A time that is typed means what the page shows.
  for (const field of document.querySelectorAll("form[method=get] [name=zone]")) {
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

  const keyOf = (node) => (node.nodeType === Node.ELEMENT_NODE && (node.id || node.dataset.key)) || "";

  // Changes only what differs, so that the focus, selections and transitions stay.
  function patch(old, fresh) {
    if (old.nodeType !== Node.ELEMENT_NODE) {
      if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
      return;
    }
    if (old.isEqualNode(fresh)) return;
    for (const { name } of [...old.attributes]) {
      if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
    }
    for (const { name, value } of fresh.attributes) {
      if (name !== "open" && old.getAttribute(name) !== value) old.setAttribute(name, value);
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

  async function update() {
    clearTimeout(timer);
    if (!everyMs || document.hidden) return;
    const turn = ++asked;
    const status = one("main").dataset.status;
    const isWhole = status === "503" || one("[data-live]");
    try {
      const response = await fetch(isWhole ? location.href : document.body.dataset.statusUrl, {
        headers: { "X-Live": "1" },
        signal: AbortSignal.timeout(LIMIT_MS),
      });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      if (turn !== asked) return;
      document.dispatchEvent(new CustomEvent("fetched", { detail: page }));
      const [shown, current] = [document, page].map(sessionOf);
      const hasNewSession = shown && current && shown !== current;
      if (response.status === 401 || hasNewSession || (status === "503" && response.status !== 503)) {
        return location.reload();
      }
      const failed = !response.ok && status === "200";
      if (failed) {
        const link = one("#log-in", page);
        link?.removeAttribute("class");
        trouble(`${one("#error", page)?.textContent ?? "This page has failed."} What is below is out of date.`, link);
      } else {
        trouble("");
      }
      const frame = isWhole || status === "200" ? "[data-frame]" : "#pulse";
      show(page, response.ok ? `${frame}, [data-live]` : `${frame}, #error`);
    } catch {
      if (turn !== asked) return;
      trouble(NO_CONSOLE);
    }
    timer = setTimeout(update, everyMs);
  }

  timer = setTimeout(update, everyMs);
  document.addEventListener("visibilitychange", update);

  // --- forms

  let toastTimer = 0;

  function toast(text) {
    one("#toast").textContent = text;
    clearTimeout(toastTimer);
    toastTimer = setTimeout(() => (one("#toast").textContent = ""), 6000);
  }

  async function act(form, submitter) {
    // A field called "action" would hide the form's property.
    const address = submitter?.getAttribute("formaction") ?? form.getAttribute("action");
    try {
      const response = await fetch(address, {
        method: "POST",
        headers: { Accept: "application/json" },
        body: new URLSearchParams(new FormData(form, submitter)),
      });
      const isJson = response.headers.get("Content-Type") === "application/json";
      if (response.status === 401) return { error: "Your session has ended. Log in again in another tab, and reload this one." };
      return isJson ? await response.json() : { error: await response.text() };
    } catch {
      return { error: "The console does not respond. It may still have done this." };
    }
  }

  document.addEventListener("submit", async (event) => {
    const form = event.target;
    if (event.defaultPrevented || form.getAttribute("method") !== "post") return;
    event.preventDefault();
    if (form.ariaBusy) return;
    form.ariaBusy = "true";
    const result = await act(form, event.submitter);
    form.ariaBusy = null;
    const refusal = one(".refusal", form);
    // A dialog would hide a toast.
    if (refusal && (result.error || (form.closest("dialog") && event.submitter?.hasAttribute("data-stays")))) {
      refusal.textContent = result.error ?? result.message;
      refusal.classList.toggle("good", !result.error);
      refusal.hidden = false;
    } else if (result.error || event.submitter?.hasAttribute("data-stays")) {
      toast(result.error ?? result.message);
      update();
    } else {
      sessionStorage.setItem("toast", result.message);
      location.assign(result.location);
    }
  });

  if (sessionStorage.getItem("toast")) toast(sessionStorage.getItem("toast"));
  sessionStorage.removeItem("toast");

  document.addEventListener("click", ({ target }) => {
    target.closest("[data-opens]")?.nextElementSibling.showModal();
    target.closest("[data-closes]")?.closest("dialog").close();
  });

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
})();
