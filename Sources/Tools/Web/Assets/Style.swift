// SPDX-License-Identifier: Apache-2.0

extension Asset {
  /// The page's style. It uses the machine's fonts and its preference for light or dark colours.
  static let style = Asset(
    name: "style.css", type: "text/css; charset=utf-8",
    text: """
      :root {
        color-scheme: light dark;
        --back: #f5f8f6; --card: #fff; --text: #1a211e; --soft: #5a6762; --line: #dde5e1; --raised: #edf2ef;
        --accent: #1f6b41; --on-accent: #fff; --well: #2f7d4f; --warning: #925d00; --failed: #b3261e;
      }
      @media (prefers-color-scheme: dark) {
        :root {
          --back: #101413; --card: #181e1b; --text: #e4eae7; --soft: #9daaa4; --line: #2c3531; --raised: #232b28;
          --accent: #7fd1a0; --on-accent: #0c1a12; --well: #62b987; --warning: #e3b04b; --failed: #ff8a80;
        }
      }
      * { box-sizing: border-box; }
      [hidden] { display: none !important; }
      body { margin: 0; min-height: 100vh; background: var(--back); color: var(--text); font: 15px/1.5 system-ui, sans-serif; }
      main { max-width: 74rem; margin: 0 auto; padding: .75rem 1.25rem 2.5rem; }
      header {
        display: flex; gap: 1.75rem; align-items: center; padding: .6rem max(1.25rem, calc((100% - 74rem) / 2 + 1.25rem));
        background: var(--card); border-bottom: 1px solid var(--line);
      }
      header strong { padding-inline-start: 1.8rem; background: url(/assets/icon.svg) 0 50% / 1.3rem no-repeat; font-size: 1.05rem; }
      nav { display: flex; flex: 1; gap: .35rem; align-items: center; flex-wrap: wrap; }
      nav a { padding: .25rem .75rem; border-radius: 99px; color: var(--soft); }
      nav a:hover { background: var(--raised); text-decoration: none; }
      nav a[aria-current] { background: var(--raised); color: var(--text); font-weight: 600; }
      nav .user { margin-inline-start: auto; color: var(--soft); }
      a { color: var(--accent); text-decoration: none; }
      a:hover { text-decoration: underline; }
      :focus-visible { outline: 2px solid var(--accent); outline-offset: 2px; border-radius: 4px; }
      h1 { font-size: 1.4rem; margin: 1rem 0 .75rem; overflow-wrap: anywhere; }
      h2 { font-size: 1.05rem; margin: 1.75rem 0 .6rem; }
      code, pre { font-family: ui-monospace, monospace; overflow-wrap: anywhere; }
      .path { font-weight: 500; }
      .path [aria-current] { font-weight: 700; }
      .path .slash { color: var(--soft); padding: 0 .45rem; font-weight: 400; }
      .hint, .empty { color: var(--soft); }
      span.hint, p.hint { font-size: .9em; }
      .empty { padding: 3rem 1rem; text-align: center; background: var(--card); border: 1px dashed var(--line); border-radius: 12px; }
      .failed { color: var(--failed); }
      .warned { color: var(--warning); }
      .notice { padding: .7rem 1rem; border-inline-start: 4px solid var(--warning); background: var(--card); border-radius: 6px; }
      .unseen { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }

      .tools, .actions, form, .command, .aside { display: flex; gap: .6rem; align-items: center; flex-wrap: wrap; }
      .tools { margin: .75rem 0 1rem; }
      .aside { margin-inline-start: auto; gap: 1rem; }
      .tools input { width: 11rem; }
      .actions { margin: .9rem 0; }
      label { display: inline-flex; gap: .45rem; align-items: center; }
      input:not([type=checkbox]), select, button, .button {
        font: inherit; color: inherit; background: var(--card); border: 1px solid var(--line); border-radius: 8px;
        padding: .3rem .8rem; max-width: 100%;
      }
      input[type=checkbox] { accent-color: var(--accent); width: 1rem; height: 1rem; }
      button, .button { cursor: pointer; display: inline-block; font-weight: 500; }
      button:hover, .button:hover { border-color: var(--accent); text-decoration: none; }
      .main { background: var(--accent); color: var(--on-accent); border-color: var(--accent); }
      .danger { color: var(--failed); }
      .button:focus-within { outline: 2px solid var(--accent); outline-offset: 2px; }
      #upload { width: 1px; padding: 0; border: 0; opacity: 0; }

      table {
        border-collapse: separate; border-spacing: 0; width: 100%; background: var(--card); border: 1px solid var(--line);
        border-radius: 12px; overflow: hidden;
      }
      #chosen { display: block; }
      th, td { text-align: start; padding: .45rem .8rem; border-bottom: 1px solid var(--line); vertical-align: middle; }
      tbody tr:last-child td { border-bottom: 0; }
      th { font-weight: 600; font-size: .88em; color: var(--soft); white-space: nowrap; background: var(--raised); }
      th a { color: inherit; }
      th[aria-sort] a { color: var(--text); }
      th[aria-sort=ascending] a::after { content: " ↑"; }
      th[aria-sort=descending] a::after { content: " ↓"; }
      tbody tr:hover, tbody tr:focus-within { background: var(--raised); }
      td bdi { overflow-wrap: anywhere; }
      .files td:first-child, .files th:first-child { width: 1%; }
      .files td:nth-child(4), .files td.number { white-space: nowrap; color: var(--soft); }
      .files td:last-child { text-align: end; }
      .number { text-align: end; font-variant-numeric: tabular-nums; }
      .name { color: var(--text); display: inline-block; padding-inline-start: 1.85rem; background: 0 .1rem / 1.25rem no-repeat; }
      .name:dir(rtl) { background-position-x: 100%; }
      .name.directory { font-weight: 600; background-image: url(/assets/directory.svg); }
      .name.file { background-image: url(/assets/file.svg); }
      .name.picture { background-image: url(/assets/picture.svg); }
      .name.link { background-image: url(/assets/link.svg); }
      .name.credential { background-image: url(/assets/credential.svg); }
      .removed + form { margin-top: 1rem; }
      .removed td form { justify-content: end; flex-wrap: nowrap; }

      .preview { max-width: 100%; }
      .preview img { display: block; margin: 0 auto; max-width: 100%; max-height: 70vh; border-radius: 8px; }
      p.preview, pre.preview { background: var(--card); border: 1px solid var(--line); border-radius: 12px; padding: 1rem; }
      pre.preview { max-height: 60vh; overflow: auto; white-space: pre-wrap; overflow-wrap: anywhere; }
      .cards { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(19rem, 100%), 1fr)); gap: 1rem; align-items: start; margin: 1rem 0; }
      .cards > section { background: var(--card); border: 1px solid var(--line); border-radius: 12px; padding: 1rem 1.25rem; }
      .cards h2 { margin-top: 0; }
      .cards ul { margin: .5rem 0; padding-inline-start: 1.2rem; }
      .cards form { margin: .7rem 0; }
      .cards label { flex-wrap: wrap; }
      .cards label input:not([type=checkbox]) { flex: 1 1 100%; }
      .cards form + form { border-top: 1px solid var(--line); padding-top: .9rem; }
      .facts { display: grid; grid-template-columns: max-content 1fr; gap: .3rem 1.25rem; margin: 0; }
      .facts dt { color: var(--soft); }
      .facts dd { margin: 0; overflow-wrap: anywhere; }

      .cards > section, .notice, .hint { min-width: 0; overflow-wrap: anywhere; }
      ul.rows, ul.holders { list-style: none; padding: 0; overflow-wrap: anywhere; }
      .rows li { display: flex; gap: .3rem .6rem; align-items: center; justify-content: space-between; flex-wrap: wrap; padding: .55rem 0; }
      .rows li + li { border-top: 1px solid var(--line); }
      .rows form { margin: 0; }
      .rows .name { flex: 1 1 auto; }
      .holders li { padding: .2rem 0; }
      .holders .hint { display: block; }
      .choices { flex: 1 1 100%; max-height: 16rem; overflow: auto; }
      .choices label { display: flex; flex-wrap: nowrap; padding: .4rem 0; }
      .badge { background: var(--raised); color: var(--soft); border-radius: 99px; padding: .2rem .8rem; }
      summary { cursor: pointer; color: var(--accent); padding: .3rem 0; }
      form.stack { flex-direction: column; flex-wrap: nowrap; align-items: stretch; gap: .9rem; max-width: 22rem; }
      form.stack label { flex-direction: column; flex-wrap: nowrap; align-items: stretch; gap: .2rem; }
      .logout button { border: 0; padding-inline: .5rem; color: var(--soft); font-weight: 400; }

      .drop main { outline: 3px dashed var(--accent); outline-offset: -6px; border-radius: 12px; }
      #uploads, .jobs, .findings, .processes, .tree, .tree ul, .rights { list-style: none; padding: 0; margin: 0; }
      #uploads li, .jobs li { padding: .35rem 0; display: flex; gap: .6rem; align-items: center; flex-wrap: wrap; }
      .old > * { opacity: .55; }
      .old::before { content: "No answer, so this may be out of date. Is btrpc web still running?"; color: \
      var(--failed); }

      p.well {
        color: var(--well); font-weight: 600; background: var(--card); border: 1px solid var(--line); border-radius: 12px;
        padding: .7rem 1rem;
      }
      p.well::before { content: "✓ "; }
      .findings li {
        border: 1px solid var(--line); border-inline-start: 4px solid var(--well); background: var(--card); border-radius: 8px;
        padding: .7rem 1rem; margin: .6rem 0; color: inherit;
      }
      .findings li.warning { border-inline-start-color: var(--warning); }
      .findings li.failed { border-inline-start-color: var(--failed); }
      .command { margin-top: .4rem; }
      .command code { background: var(--raised); padding: .25rem .6rem; border-radius: 6px; overflow-wrap: anywhere; }
      .cluster { display: flex; gap: .6rem; align-items: baseline; font-size: 1.05rem; color: inherit; font-weight: 600; }
      .cluster a { color: inherit; }
      .cluster .hint { font-weight: normal; }
      .cluster::before, .process strong::before {
        content: ""; display: inline-block; width: .65em; height: .65em; border-radius: 50%; background: var(--well);
        margin-inline-end: .45em;
      }
      .cluster::before { border-radius: 3px; margin: 0; }
      .cluster.warning::before, .process.warning strong::before { background: var(--warning); }
      .cluster.failed::before, .process.failed strong::before { background: var(--failed); }
      .tree li { position: relative; }
      .tree ul:not(.processes) { margin-inline-start: .3rem; padding-inline-start: 1.8rem; border-inline-start: 2px solid var(--line); }
      .tree ul:not(.processes) > li { padding-top: .8rem; }
      .tree ul:not(.processes) > li::before {
        content: ""; position: absolute; inset-inline-start: -1.8rem; top: 1.6rem; width: 1.4rem; border-top: 2px solid var(--line);
      }
      .tree .processes {
        display: grid; grid-template-columns: repeat(auto-fill, minmax(15.5rem, 1fr)); gap: .7rem; padding: .6rem 0 .6rem 1rem;
        border-inline-start: 2px solid var(--line); margin-inline-start: .3rem;
      }
      .process {
        display: flex; flex-direction: column; gap: .15rem; background: var(--card); border: 1px solid var(--line);
        border-radius: 12px; padding: .7rem 1rem; color: inherit;
      }
      .process strong { overflow-wrap: anywhere; }
      .role { color: var(--soft); }
      .leader .role { background: var(--accent); color: var(--on-accent); border-radius: 99px; padding: .05rem .6rem; font-size: .85em; }
      progress { width: 100%; max-width: 14rem; accent-color: var(--accent); }
      meter { width: 100%; height: .8rem; }
      @media (max-width: 62rem) { .tools .hint { display: none; } }
      @media (max-width: 44rem) {
        .files td:nth-child(4), .files th:nth-child(4), .files td:nth-child(5), .files th:nth-child(5), nav .user { display: none; }
        /* Safari zooms in on fields with smaller text. */
        body { font-size: 16px; }
        main { padding-inline: .75rem; }
        header { gap: .2rem; padding-inline: .75rem; }
        header:has(nav) strong { font-size: 0; height: 1.5rem; }
        nav { gap: 0; }
        .logout { margin-inline-start: auto; }
        input:not([type=checkbox]), select, button, .button { padding-block: .45rem; }
        .aside, .tools form { margin: 0; order: 1; flex: 1 1 100%; flex-wrap: nowrap; }
        .aside input, .tools form input { flex: 1; min-width: 0; }
        th, td { padding: .55rem .35rem; }
        .files td.number, .files td:last-child:not(:first-child) { width: 1%; font-size: .85em; }
        .people thead { display: none; }
        .people tr, .removed tr { display: flex; flex-wrap: wrap; padding: .4rem; }
        .people tr + tr, .removed tr + tr { border-top: 1px solid var(--line); }
        .people td, .removed td, .removed th { border: 0; padding-block: .15rem; }
        .removed td, .removed th { flex: 0 0 50%; text-align: start; }
        .removed thead { background: var(--raised); }
        .people td, .removed td:last-child { flex: 1 1 100%; }
        .removed td input { flex: 1; width: 0; }
        .people td:first-child { font-weight: 600; }
        .people td:nth-child(2):has(time)::before { content: "Certificate until "; }
      }
      """)
}
