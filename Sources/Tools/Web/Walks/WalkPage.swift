// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore
private import Support
internal import Trees

/// A page whose content takes a walk below a folder. The walk has a time limit, and ends when the browser leaves.
///
/// Other pages link to it with ``link(to:_:)``, and their script puts the content in the link's place. So they do not
/// wait for the walk.
struct WalkPage: Sendable {
  typealias GapReport = @Sendable (RemotePath, BlocktreeError) -> Void

  /// Thrown by a walk that has found enough.
  struct Enough: Error {}

  private static let timeLimit: Duration = .seconds(20)
  private static let probeInterval: Duration = .milliseconds(500)

  let site: WebSite
  let path: WebPath

  static func link(to address: String, _ title: String) -> HTML {
    HTML("a", ["href": address, "data-walk": ""], .text(title))
  }

  /// - Parameter content: shows what the walk has found, and gets whether that is complete.
  func response(
    _ request: RequestHead, walk: @escaping @Sendable (@escaping GapReport) async throws -> Void,
    content: @escaping @Sendable (_ isComplete: Bool) -> HTML
  ) -> Response {
    guard let slot = self.site.transferLimiter.reserveSlot() else {
      return .plain(.serviceUnavailable, "The server is busy; try again in a moment.")
    }
    let body: ResponseBody = ResponseBody { writer in
      defer { withExtendedLifetime(slot) {} }
      let notes: [HTML] = try await withThrowingTaskGroup(of: [HTML]?.self) { group in
        defer { group.cancelAll() }
        group.addTask { await self.run(walk) }
        while true {
          group.addTask {
            try await Task.sleep(for: Self.probeInterval)
            return nil
          }
          if case let notes?? = try await group.next() { return notes }
          // Browsers ignore this space. Writing it fails if the browser has left, which cancels the walk.
          try await writer.write(ByteBuffer(string: " "))
        }
      }
      let part: HTML = HTML(
        "div", ["id": "walked"], content(notes.isEmpty), .all(notes.map { HTML("p", ["class": "hint gap"], $0) }))
      try await self.site.page(request, self.path.name ?? "Files", Breadcrumbs(self.path).html(), part).body
        .write(writer)
    }
    return Response(status: .ok, headers: [.contentType: "text/html; charset=utf-8"], body: body)
  }

  /// - Returns: the reasons why the result is incomplete.
  private func run(_ walk: @escaping @Sendable (@escaping GapReport) async throws -> Void) async -> [HTML] {
    let gaps: Mutex<[LookupFailure: (first: RemotePath, count: Int)]> = Mutex([:])
    let report: GapReport = { path, error in gaps.withLock { $0[LookupFailure(error), default: (path, 0)].count += 1 } }
    var notes: [HTML] = []
    do {
      try await withThrowingTaskGroup(of: Void.self) { group in
        defer { group.cancelAll() }
        group.addTask { try await walk(report) }
        group.addTask {
          try await Task.sleep(for: Self.timeLimit)
          throw CancellationError()
        }
        try await group.next()
      }
    } catch is Enough {
      notes.append("There are more results. Type more of the name, or search in a subfolder.")
    } catch is CancellationError {
      notes.append("This is incomplete, because it took too long. Try again, or open a subfolder.")
    } catch {
      notes.append(.text("This is incomplete: " + self.site.audience.sentence(for: error, about: self.path.text)))
    }
    let reasons: [(LookupFailure, String)] = [
      (.closed, "you may not see"), (.unknown, "cannot be read now"), (.absent, "were moved or deleted meanwhile"),
    ]
    for (failure, reason) in reasons {
      guard let (first, count) = gaps.withLock({ $0[failure] }) else { continue }
      let others: String = count == 1 ? "" : " and \(count - 1) more"
      notes.append(.all(.text("This leaves out files that \(reason), in "), .name(first.text), .text(others + ".")))
    }
    return notes
  }
}
