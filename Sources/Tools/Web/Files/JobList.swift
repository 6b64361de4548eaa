// SPDX-License-Identifier: Apache-2.0

internal import Trees

/// The long operations, and their progress.
struct JobList: Sendable {
  let jobs: [Jobs.Job]
  /// The current page, to which the form returns after dismissing a job.
  let returnPath: WebPath
  /// Whether the current page is the trash of that directory.
  var isInTrash: Bool = false

  /// Lets an open page notice a restart, which ends all jobs.
  private static let processMark: String = String(UInt64.random(in: 0...UInt64.max))

  func html() -> HTML {
    let isRunning = self.jobs.contains { $0.state == .running }
    let rows = self.jobs.map { job in
      let state: HTML =
        switch job.state {
        case .running: .all(HTML("progress", [:]), .text(" \(job.progress.text)"))
        case .done: "done"
        case .doneWithNotes(let notes): .text(Terminal.escaped((["done"] + notes).joined(separator: ". ")))
        case .failed(let sentence):
          .all(
            HTML("span", ["class": "failed"], .text(Terminal.escaped(sentence))),
            TrashLink(after: job.progress.failures.first)?.html ?? .none)
        }
      let forget = HTML.form(
        "forget", [self.returnPath], HTML("input", ["type": "hidden", "name": "job", "value": "\(job.id)"]),
        self.isInTrash ? .hidden("removed", "1") : .none, .button("Dismiss"))
      return HTML(
        "li", [:], .text(Terminal.escaped(job.title) + ": "), state, job.state == .running ? .none : forget)
    }
    // While a job runs, the script updates this element.
    return HTML(
      "div",
      ["id": "jobs", "data-live": isRunning ? "1" : nil, "aria-live": "polite", "data-process": Self.processMark],
      rows.isEmpty ? .none : HTML("ul", ["class": "jobs"], .all(rows)))
  }
}
