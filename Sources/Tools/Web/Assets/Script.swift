// SPDX-License-Identifier: Apache-2.0

extension Asset {
  /// The page's script: uploads, and parts that update themselves. Everything else works without it.
  static let script = Asset(
    name: "page.js", type: "text/javascript; charset=utf-8",
    text: #"""
      "use strict";

      // Makes an element. Its content is always text, never markup.
      function make(name, text, attributes = {}) {
        const element = document.createElement(name);
        if (text) element.textContent = text;
        for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
        return element;
      }

      // Updates: load the page again, and replace elements by their new versions.

      async function load() {
        const answer = await fetch(location.href, { headers: { "Accept": "text/html" } });
        if (!answer.ok) throw new Error(answer.status);
        return new DOMParser().parseFromString(await answer.text(), "text/html");
      }

      const sources = new Map();

      function replace(page, id) {
        const [element, next] = [document.getElementById(id), page.getElementById(id)];
        if (!element) return;
        if (!next) throw new Error("gone");
        if (next.dataset.live && !element.dataset.live) setTimeout(() => follow(element));
        if (next.dataset.live) element.dataset.live = next.dataset.live;
        else delete element.dataset.live;
        element.classList.remove("old");
        if (next.innerHTML === sources.get(id)) return;
        sources.set(id, next.innerHTML);
        // Keep the selected rows and the keyboard focus.
        const usable = () => [...element.querySelectorAll("a, button, summary, input")];
        const index = usable().indexOf(document.activeElement);
        const name = index < 0 ? "" : document.activeElement.outerHTML;
        const chosen = new Set([...element.querySelectorAll("input:checked")].map(box => box.value));
        element.replaceChildren(...next.childNodes);
        prepare(element);
        for (const box of element.querySelectorAll("input[name=place]")) if (chosen.has(box.value)) box.checked = true;
        if (index >= 0) (usable().find(one => one.outerHTML === name) ?? usable()[index])?.focus();
      }

      // Updates the listing. Unlike a new page, this keeps typed text and running uploads.
      async function renew() {
        try {
          const page = await load();
          for (const id of ["listing", "jobs"]) replace(page, id);
        } catch {
          document.getElementById("listing")?.classList.add("old");
        }
      }

      async function follow(element) {
        while (element.dataset.live) {
          await new Promise(done => setTimeout(done, Number(element.dataset.live) * 1000));
          // Do not update a hidden page, or an element in which the user has selected text.
          const selection = getSelection();
          if (document.hidden || !selection.isCollapsed && element.contains(selection.anchorNode)) continue;
          try {
            replace(await load(), element.id);
          } catch {
            element.classList.add("old");
          }
        }
        // The job has ended, and may have changed the directory.
        renew();
      }

      // Loads the listing again when the directory has changed. A hidden page does not watch, because a browser opens
      // only six connections to a server, and other pages need them.
      async function watch(element) {
        let position = "";
        while (true) {
          while (document.hidden) {
            await new Promise(done => document.addEventListener("visibilitychange", done, { once: true }));
          }
          const ending = new AbortController();
          const end = () => document.hidden && ending.abort();
          document.addEventListener("visibilitychange", end);
          try {
            const place = element.dataset.changes + (position ? "?after=" + position : "");
            const answer = await fetch(place, { signal: ending.signal });
            if (!answer.ok) throw new Error(answer.status);
            const [word, next] = (await answer.text()).trim().split(" ");
            position = next ?? "";
            if (word !== "changed") continue;
            const isSelecting = () => !getSelection().isCollapsed && element.contains(getSelection().anchorNode);
            while (isSelecting()) await new Promise(done => setTimeout(done, 1000));
            await renew();
          } catch {
            if (!document.hidden) await new Promise(done => setTimeout(done, 5000));
          } finally {
            document.removeEventListener("visibilitychange", end);
          }
        }
      }

      function prepare(part) {
        for (const button of part.querySelectorAll("button.copy")) {
          button.hidden = false;
          button.onclick = async () => {
            await navigator.clipboard.writeText(button.previousElementSibling.textContent);
            button.textContent = "Copied";
          };
        }
        for (const all of part.querySelectorAll("input.all")) {
          all.hidden = false;
          all.onchange = () => {
            for (const box of document.querySelectorAll("tbody tr:not([hidden]) input[name=place]")) box.checked = all.checked;
          };
        }
        sift();
      }

      // The search field hides rows whose names do not match.

      const filter = document.getElementById("filter");

      function sift() {
        const wanted = filter?.value.toLowerCase() ?? "";
        for (const row of document.querySelectorAll("table.files tbody tr")) {
          row.hidden = wanted !== "" && !row.querySelector("a.name").textContent.toLowerCase().includes(wanted);
          // Deselect hidden rows, so that they are not removed with the selected ones.
          if (row.hidden) row.querySelector("input").checked = false;
        }
      }

      // Uploads: up to three at a time, each with a progress bar.

      const waiting = [];
      let running = 0;

      function next() {
        while (running < 3 && waiting.length > 0) {
          running += 1;
          waiting.shift()().finally(() => {
            running -= 1;
            next();
            if (running === 0 && waiting.length === 0) renew();
          });
        }
        const list = document.getElementById("uploads");
        list.querySelector(".waiting")?.remove();
        if (waiting.length > 0) list.append(make("li", `and ${waiting.length} more`, { class: "waiting hint" }));
      }

      function send(file, place, row, replaces) {
        return new Promise(done => {
          const request = new XMLHttpRequest();
          const bar = make("progress", "", { max: 100, value: 0, "aria-label": file.name });
          row.replaceChildren(make("bdi", file.name), bar);
          if (!row.isConnected) document.getElementById("uploads").append(row);
          request.open("PUT", place);
          if (!replaces) request.setRequestHeader("If-None-Match", "*");
          request.upload.onprogress = event => { bar.value = event.loaded / Math.max(1, event.total) * 100; };
          request.onload = () => {
            if (request.status < 300) row.remove();
            else if (request.status === 412) ask(file, place, row);
            else fail(row, file.name, request.responseText || "it was refused");
            done();
          };
          request.onerror = () => {
            fail(row, file.name, "the connection was lost; is btrpc web still running?");
            done();
          };
          request.send(file);
        });
      }

      function ask(file, place, row) {
        const replace = make("button", "Replace", { type: "button" });
        const keep = make("button", "Keep", { type: "button" });
        replace.onclick = () => { waiting.push(() => send(file, place, row, true)); next(); };
        keep.onclick = () => row.remove();
        row.replaceChildren(make("bdi", file.name), " exists already. ", replace, " ", keep);
      }

      function fail(row, name, sentence) {
        const close = make("button", "Dismiss", { type: "button" });
        close.onclick = () => row.remove();
        row.replaceChildren(make("bdi", name), ": ", make("span", sentence, { class: "failed" }), " ", close);
        if (!row.isConnected) document.getElementById("uploads").append(row);
      }

      function add(file, directory) {
        waiting.push(() => send(file, directory + encodeURIComponent(file.name), make("li"), false));
        next();
      }

      // Uploads a dropped file, or creates a dropped folder and uploads its contents.
      async function addEntry(entry, directory) {
        try {
          if (entry.isFile) return add(await new Promise((done, no) => entry.file(done, no)), directory);
          const place = directory.slice("/files".length);
          await fetch("/do/make", { method: "POST", body: new URLSearchParams({ place, name: entry.name }) });
          const reader = entry.createReader();
          while (true) {
            const entries = await new Promise((done, no) => reader.readEntries(done, no));
            if (entries.length === 0) return;
            for (const below of entries) await addEntry(below, directory + encodeURIComponent(entry.name) + "/");
          }
        } catch {
          fail(make("li"), entry.name, "your browser cannot read it");
        }
      }

      const upload = document.getElementById("upload");
      if (upload) {
        const directory = upload.dataset.directory;
        upload.onchange = () => {
          for (const file of upload.files) add(file, directory);
          // Reset the field, so that the user can choose the same file again.
          upload.value = "";
        };
        document.addEventListener("dragover", event => {
          event.preventDefault();
          document.body.classList.add("drop");
        });
        document.addEventListener("dragleave", event => {
          if (!event.relatedTarget) document.body.classList.remove("drop");
        });
        document.addEventListener("drop", async event => {
          event.preventDefault();
          document.body.classList.remove("drop");
          // Read all items now: the browser clears them after the first `await`.
          const entries = [...event.dataTransfer.items].map(item => item.webkitGetAsEntry?.()).filter(Boolean);
          const files = entries.length > 0 ? [] : [...event.dataTransfer.files];
          for (const file of files) add(file, directory);
          const row = make("li", "Reading the dropped files…", { class: "reading hint" });
          document.getElementById("uploads").append(row);
          for (const entry of entries) await addEntry(entry, directory);
          row.remove();
          if (running === 0) renew();
        });
        // Ask before the user leaves the page, because that would abort the uploads.
        addEventListener("beforeunload", event => {
          if (running > 0 || document.querySelector("#uploads .reading")) event.preventDefault();
        });
      }

      // The arrow keys move between names, and a slash moves to the search field.
      document.addEventListener("keydown", event => {
        if (event.ctrlKey || event.altKey || event.metaKey) return;
        const isTyping = document.activeElement.matches("input:not([type=checkbox]), select, textarea");
        if (event.key === "/" && filter && !isTyping) {
          event.preventDefault();
          return filter.focus();
        }
        if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
        const names = [...document.querySelectorAll("tr:not([hidden]) a.name")];
        const index = names.indexOf(document.activeElement);
        const isFree = document.activeElement === document.body || document.activeElement === filter;
        if (names.length === 0 || index < 0 && !isFree) return;
        event.preventDefault();
        names[Math.min(names.length - 1, Math.max(0, index + (event.key === "ArrowDown" ? 1 : -1)))].focus();
      });

      if (filter) {
        filter.hidden = false;
        filter.oninput = sift;
      }
      // Store the HTML before `prepare` changes the elements.
      for (const id of ["listing", "jobs"]) sources.set(id, document.getElementById(id)?.innerHTML);
      prepare(document);
      for (const element of document.querySelectorAll("[data-live]")) follow(element);
      for (const element of document.querySelectorAll("[data-changes]")) watch(element);
      """#)
}
