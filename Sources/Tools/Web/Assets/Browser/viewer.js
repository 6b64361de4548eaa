// SPDX-License-Identifier: Apache-2.0
// Shows a listing's pictures, videos and sounds one at a time, above the listing. Retries thumbnails that fail.

/** @typedef {{ name: string, kind: string, address: string }} ViewedFile */

/** The viewable files of a folder, in the listing's order. Further pages are loaded when they are needed. */
class Playlist {
  constructor() {
    this.files = Playlist.filesOf(document);
    /** The addresses of the nearest pages that are not loaded yet. */
    this.pages = {
      prev: Playlist.pageBeside(document, location.href, "prev"),
      next: Playlist.pageBeside(document, location.href, "next"),
    };
  }

  /**
   * @param {Document} page
   * @returns {ViewedFile[]}
   */
  static filesOf(page) {
    return findAll("a[data-view]:not([data-view=pdf])", HTMLAnchorElement, page)
      .filter((link) => !link.closest("[hidden]"))
      .map(({ textContent, dataset }) => ({
        name: textContent ?? "",
        kind: dataset.view ?? "",
        address: dataset.content ?? "",
      }));
  }

  /**
   * @param {Document} page
   * @param {string} address
   * @param {"prev" | "next"} side
   */
  static pageBeside(page, address, side) {
    const target = page.querySelector(`a[rel=${side}]`)?.getAttribute("href");
    return target ? new URL(target, address).href : "";
  }

  /**
   * @param {ViewedFile} file
   * @param {"prev" | "next"} side
   * @returns {ViewedFile | undefined}
   */
  knownNeighbour(file, side) {
    return this.files[this.files.indexOf(file) + (side === "next" ? 1 : -1)];
  }

  /**
   * Calls must not overlap.
   * @param {ViewedFile} file
   * @param {"prev" | "next"} side
   */
  async neighbour(file, side) {
    while (!this.knownNeighbour(file, side) && this.pages[side]) {
      const answer = await fetch(this.pages[side], { headers: { Accept: "text/html" } });
      if (!answer.ok) throw new Error(answer.statusText);
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      // Pages overlap if the folder has changed.
      const known = new Set(this.files.map((other) => other.address.split("?")[0]));
      const added = Playlist.filesOf(page).filter((other) => !known.has(other.address.split("?")[0]));
      this.files = side === "next" ? this.files.concat(added) : added.concat(this.files);
      this.pages[side] = Playlist.pageBeside(page, answer.url, side);
    }
    return this.knownNeighbour(file, side);
  }
}

class Viewer {
  static swipePixelsMin = 50;
  /** The height of a player's controls, where a finger seeks instead of swiping. */
  static controlsPixels = 80;

  dialog = make("dialog", "", { id: "viewer", "aria-label": "Viewer" });
  title = make("bdi", "", { class: "title", "aria-live": "polite" });
  download = make("a", "Download", { class: "download" });
  stage = make("div", "", { class: "stage", tabindex: -1, autofocus: "" });
  previous = make("button", "‹", { class: "previous", "aria-label": "Previous" });
  next = make("button", "›", { class: "next", "aria-label": "Next" });
  steps = Promise.resolve();
  /** Pictures load one at a time, so that the server does not scale those that the reader skips. */
  loads = Promise.resolve();
  /** @type {HTMLImageElement | undefined} */
  lastLoaded;

  /**
   * @param {Playlist} playlist
   * @param {ViewedFile} file
   */
  constructor(playlist, file) {
    this.playlist = playlist;
    this.file = file;
  }

  open() {
    const close = make("button", "×", { class: "close", "aria-label": "Close" });
    const bar = make("div", "", { class: "caption" });
    bar.append(this.title, this.download, close);
    this.dialog.append(bar, this.stage, this.previous, this.next);
    close.onclick = () => this.dialog.close();
    this.previous.onclick = () => this.step("prev");
    this.next.onclick = () => this.step("next");
    this.followKeys();
    this.followSwipes();
    // A phone's back button closes the viewer, and does not leave the folder.
    history.pushState("viewer", "");
    addEventListener("popstate", () => this.dialog.close(), { once: true });
    this.dialog.onclose = () => {
      this.present("");
      this.dialog.remove();
      if (history.state === "viewer") history.back();
    };
    document.body.append(this.dialog);
    this.dialog.showModal();
    this.show(this.file);
  }

  followKeys() {
    this.dialog.onkeydown = (event) => {
      event.stopPropagation();
      if (event.altKey || event.ctrlKey || event.metaKey || event.target instanceof HTMLMediaElement) return;
      if (event.key === "ArrowLeft") this.step("prev");
      if (event.key === "ArrowRight") this.step("next");
    };
  }

  followSwipes() {
    /** @type {Touch | undefined} */
    let start;
    this.stage.addEventListener("touchstart", ({ target, touches }) => {
      const isSeeking =
        target instanceof HTMLMediaElement &&
        touches[0].clientY > target.getBoundingClientRect().bottom - Viewer.controlsPixels;
      const isZooming = touches.length > 1 || (visualViewport?.scale ?? 1) > 1.01;
      start = isSeeking || isZooming ? undefined : touches[0];
    });
    this.stage.addEventListener("touchend", ({ changedTouches }) => {
      if (!start) return;
      const [right, down] = [changedTouches[0].clientX - start.clientX, changedTouches[0].clientY - start.clientY];
      if (Math.abs(right) > Math.max(Viewer.swipePixelsMin, Math.abs(down))) this.step(right < 0 ? "next" : "prev");
    });
  }

  /** @param {"prev" | "next"} side */
  step(side) {
    this.steps = this.steps
      .then(() => this.playlist.neighbour(this.file, side))
      .then((file) => (file && this.dialog.open ? this.show(file) : this.updateButtons()))
      .catch(() => this.present(make("p", "The rest of the folder cannot be loaded now. Try again.")));
  }

  updateButtons() {
    const focused = document.activeElement;
    this.previous.disabled = !this.playlist.knownNeighbour(this.file, "prev") && !this.playlist.pages.prev;
    this.next.disabled = !this.playlist.knownNeighbour(this.file, "next") && !this.playlist.pages.next;
    // Disabled and removed elements get no keys.
    if (!focused?.matches("#viewer :not(:disabled)")) this.stage.focus();
  }

  /** @param {ViewedFile} file */
  show(file) {
    this.file = file;
    this.title.textContent = file.name;
    this.download.href = file.address.split("?")[0] + "?save";
    if (file.kind === "picture") this.showPicture(file);
    else this.play(file);
    this.updateButtons();
  }

  /** @param {ViewedFile} file */
  showPicture(file) {
    const isCurrent = () => this.file === file && this.dialog.open;
    this.present(make("p", "Loading…"));
    this.loads = this.loads.then(async () => {
      if (!isCurrent()) return;
      const picture = await this.load(file);
      if (!isCurrent()) return;
      this.present(picture ?? make("p", "This picture cannot be shown. Try again, or download it."));
      const next = this.playlist.knownNeighbour(file, "next");
      if (next?.kind === "picture") await this.load(next);
    });
  }

  /** @param {ViewedFile} file */
  async load(file) {
    if (this.lastLoaded?.getAttribute("src") !== file.address) {
      const picture = make("img", "", { src: file.address, alt: file.name });
      this.lastLoaded = await new Promise((resolve) => {
        picture.onload = () => resolve(picture);
        picture.onerror = () => resolve(undefined);
      });
    }
    return this.lastLoaded;
  }

  /** @param {ViewedFile} file */
  play(file) {
    const attributes = { src: file.address, controls: "", autoplay: "", playsinline: "" };
    const player = make(file.kind === "video" ? "video" : "audio", "", attributes);
    player.onerror = () => {
      if (player.isConnected) this.present(make("p", "This file cannot be played. Try again, or download it."));
    };
    this.present(player);
  }

  /** @param {Node | string} content */
  present(content) {
    // A removed player would keep its connection.
    for (const player of findAll("video, audio", HTMLMediaElement, this.stage)) {
      player.removeAttribute("src");
      player.load();
    }
    this.stage.replaceChildren(content);
  }
}

document.addEventListener("click", (event) => {
  const link = event.target instanceof Element && event.target.closest("a[data-view]");
  if (!(link instanceof HTMLAnchorElement) || event.defaultPrevented) return;
  if (event.altKey || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  const playlist = new Playlist();
  const file = playlist.files.find((other) => other.address === link.dataset.content);
  if (file) new Viewer(playlist, file).open();
  else location.assign(link.dataset.content ?? link.href);
});

const thumbnailRetriesMax = 3;
let thumbnailRetries = Promise.resolve();

/**
 * Shows the file's icon instead. Retries, one thumbnail at a time, if the server was busy or unreachable.
 * @param {HTMLImageElement} thumbnail
 */
function replaceFailedThumbnail(thumbnail) {
  const link = thumbnail.parentElement;
  const count = Number(thumbnail.dataset.retries ?? 0);
  thumbnail.remove();
  if (count >= thumbnailRetriesMax) return;
  const pause = sleep(1000 * 4 ** count);
  thumbnailRetries = thumbnailRetries.then(async () => {
    await pause;
    if (!link?.isConnected) return;
    const answer = await fetch(thumbnail.src, { method: "HEAD" }).catch(() => undefined);
    if (answer && !answer.ok && answer.status < 500) return;
    link.prepend(make("img", "", { class: "thumbnail", alt: "", src: thumbnail.src, "data-retries": count + 1 }));
  });
}

document.addEventListener(
  "error",
  ({ target }) => target instanceof HTMLImageElement && target.matches(".thumbnail") && replaceFailedThumbnail(target),
  { capture: true },
);
// Some thumbnails fail before this script runs.
for (const thumbnail of findAll(".thumbnail", HTMLImageElement)) {
  if (thumbnail.complete && thumbnail.currentSrc && !thumbnail.naturalWidth) replaceFailedThumbnail(thumbnail);
}
