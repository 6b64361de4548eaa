// SPDX-License-Identifier: Apache-2.0
// Updates parts of the page: loads the page again, and replaces elements by their new versions.

/**
 * The HTML that the server sent for an element, before scripts changed it.
 * @type {WeakMap<Element, string>}
 */
const sentHTML = new WeakMap();
const renewedParts = findAll("#listing, #below, #jobs, #space, #trash", HTMLElement);
let renewalsBegun = 0;
let renewalShown = 0;

async function loadPage() {
  const answer = await fetch(location.href, { headers: { Accept: "text/html" } });
  if (!answer.ok) throw new Error(`status ${answer.status}`);
  return new DOMParser().parseFromString(await answer.text(), "text/html");
}

/** @param {Element} part */
function rememberHTML(part) {
  for (const element of [part, ...part.querySelectorAll("tbody tr")]) sentHTML.set(element, element.innerHTML);
}

/**
 * @param {Document} page
 * @param {string} id
 */
function replacePart(page, id) {
  const [part, next] = [document.getElementById(id), page.getElementById(id)];
  if (!part) return;
  if (!next) throw new Error(`the page has no ${id}`);
  if (next.dataset.process !== part.dataset.process) {
    const text = "The server has restarted, so a move, copy or deletion may be incomplete. Check it, and repeat it.";
    if (part.dataset.live) part.before(make("p", text, { class: "notice", role: "alert" }));
    part.dataset.process = next.dataset.process;
  }
  if (next.dataset.live && !part.dataset.live) setTimeout(() => pollPart(part));
  if (next.dataset.live) part.dataset.live = next.dataset.live;
  else delete part.dataset.live;
  part.classList.remove("old");
  if (next.innerHTML === sentHTML.get(part)) return;

  const controls = () => findAll("a, button, summary, input", HTMLElement, part);
  const focused = document.activeElement;
  const focusIndex = focused instanceof HTMLElement ? controls().indexOf(focused) : -1;
  const formerRows = new Map([...part.querySelectorAll("tbody tr")].map((row) => [sentHTML.get(row), row]));
  part.replaceChildren(...next.childNodes);
  rememberHTML(part);
  // Keep unchanged rows, so that their thumbnails are not loaded again.
  for (const row of part.querySelectorAll("tbody tr")) {
    const former = formerRows.get(sentHTML.get(row));
    if (former && !former.isConnected) row.replaceWith(former);
  }
  document.dispatchEvent(new Event("render"));
  if (focusIndex < 0) return;
  const same = controls().find((control) => control.outerHTML === focused?.outerHTML);
  (same ?? controls()[focusIndex])?.focus({ preventScroll: true });
}

/** Updates the parts that change. Unlike a new page, this keeps typed text and running uploads. */
async function renew() {
  const renewal = ++renewalsBegun;
  try {
    const page = await loadPage();
    // Answers can arrive out of order.
    if (renewal < renewalShown) return;
    renewalShown = renewal;
    for (const { id } of renewedParts) replacePart(page, id);
  } catch {
    if (renewal >= renewalShown) document.getElementById("listing")?.classList.add("old");
  }
}

/** @param {Element} part */
function hasSelectedText(part) {
  const text = getSelection();
  return text !== null && !text.isCollapsed && part.contains(text.anchorNode);
}

/**
 * Updates a part for as long as `data-live` has the seconds between updates.
 * @param {HTMLElement} part
 */
async function pollPart(part) {
  while (part.dataset.live) {
    await sleep(Number(part.dataset.live) * 1000);
    if (document.hidden || hasSelectedText(part)) continue;
    try {
      replacePart(await loadPage(), part.id);
    } catch {
      part.classList.add("old");
    }
  }
  // The job has ended, and may have changed the directory.
  renew();
}

/**
 * Loads the listing again when the directory has changed. A hidden page does not watch, because a browser opens only
 * six connections to a server, and other pages need them.
 * @param {HTMLElement} listing
 */
async function watchDirectory(listing) {
  let position = "";
  while (true) {
    while (document.hidden) {
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    }
    const request = new AbortController();
    const abort = () => request.abort();
    document.addEventListener("visibilitychange", abort);
    try {
      const answer = await fetch(`${listing.dataset.changes}?after=${position}`, { signal: request.signal });
      if (!answer.ok) throw new Error(`status ${answer.status}`);
      const [word, next] = (await answer.text()).trim().split(" ");
      position = next ?? "";
      if (word !== "changed") continue;
      while (hasSelectedText(listing)) await sleep(1000);
      const start = performance.now();
      await renew();
      if (listing.classList.contains("old")) throw new Error("the listing was not loaded");
      // A long folder that keeps changing must not keep the server busy.
      await sleep(Math.min(3 * (performance.now() - start), 10_000));
    } catch {
      if (request.signal.aborted && !listing.classList.contains("old")) continue;
      // Without a position, the next answer causes an update.
      position = "";
      await sleep(5000);
    } finally {
      document.removeEventListener("visibilitychange", abort);
    }
  }
}

renewedParts.forEach(rememberHTML);
findAll("[data-live]", HTMLElement).forEach(pollPart);
findAll("[data-changes]", HTMLElement).forEach(watchDirectory);
