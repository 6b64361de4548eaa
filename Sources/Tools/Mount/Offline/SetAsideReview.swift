// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
internal import Trust

/// Counts the files that are set aside, and removes those whose bytes the domain has at the same path.
final class SetAsideReview: Sendable {
  private struct State {
    /// By the number of the ``SetAsideCopy``.
    var fileCounts: [UInt32: Int] = [:]
    /// Pairs of a version that is set aside and one of the domain whose bytes differ.
    var different: Set<[FileInfo]> = []
  }

  private let copy: OfflineCopy
  private let state: Mutex<State> = Mutex(State())

  init(_ copy: OfflineCopy) { self.copy = copy }

  /// The number of files after the last review, without those that the user has rescued since.
  var fileCount: Int {
    let counts = self.state.withLock { $0.fileCounts }
    return self.copy.store.setAsideCopies.reduce(0) { $0 + counts[$1.number, default: 0] }
  }

  /// Blocks.
  func run() throws {
    let known = self.state.withLock { $0.different }
    var state = State()
    for aside in self.copy.store.setAsideCopies where aside.isReadable {
      let lacking = try aside.files().count { file in
        guard let present = try? self.copy.content(below: file.path), let former = try? aside.content(of: file.id)
        else { return true }
        let pair = [former.info, present.info]
        guard !known.contains(pair), (try? former.hasSameBytes(as: present)) == true else {
          state.different.insert(pair)
          return true
        }
        aside.remove(file.id)
        return false
      }
      state.fileCounts[aside.number] = lacking
      if lacking == 0 { try aside.remove() }
    }
    self.state.withLock { $0 = state }
  }
}
