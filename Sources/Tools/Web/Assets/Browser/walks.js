// SPDX-License-Identifier: Apache-2.0
// Loads the parts of a page that take a walk through the tree: the results of a search, and the size of a folder.

/** @type {Map<HTMLAnchorElement, AbortController>} */
const runningWalks = new Map();

/**
 * Replaces a link with the content of its page. After a failure, the user can follow the link.
 * @param {HTMLAnchorElement} link
 */
async function loadWalk(link) {
  const [request, title] = [new AbortController(), link.textContent];
  runningWalks.set(link, request);
  link.removeAttribute("data-walk");
  link.textContent = "Looking through the folders…";
  try {
    const answer = await fetch(link.href, { headers: { Accept: "text/html" }, signal: request.signal });
    const part = new DOMParser().parseFromString(await answer.text(), "text/html").getElementById("walked");
    if (!part) throw new Error(`status ${answer.status}`);
    link.replaceWith(part);
  } catch {
    link.textContent = title;
  } finally {
    runningWalks.delete(link);
  }
}

onRender(() => {
  // The server ends a walk when its request ends.
  for (const [link, request] of runningWalks) if (!link.isConnected) request.abort();
  findAll("a[data-walk]", HTMLAnchorElement).forEach(loadWalk);
});
