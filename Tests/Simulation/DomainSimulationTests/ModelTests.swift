// SPDX-License-Identifier: Apache-2.0

import Linearizability
import Testing

@testable import DomainSimulation

@Suite("Models of simulated domains")
struct ModelTests {
  private static let (a, b) = (
    TreeModel.FilePath(directory: "/team", name: "a"), TreeModel.FilePath(directory: "/team", name: "b")
  )

  /// Whether a model permits these operations, one after the other.
  private func permits<Kind: Model>(_ model: Kind, _ operations: [(Kind.Input, Kind.Output)]) -> Bool {
    var state = model.initialState
    for (input, output) in operations {
      guard let next = model.step(state, input, output) else { return false }
      state = next
    }
    return true
  }

  @Test("Two names of a file have the same content, until one is replaced")
  func links() {
    let linked: [(TreeModel.Input, TreeModel.Output)] = [
      (.create(Self.a, 1), .done), (.link(Self.a, Self.b), .done), (.append(Self.b, 2), .done),
      (.read(Self.a), .values([1, 2])),
    ]
    #expect(self.permits(TreeModel(), linked + [(.write(Self.a, 3), .done), (.read(Self.b), .values([1, 2]))]))
    #expect(!self.permits(TreeModel(), linked + [(.write(Self.a, 3), .done), (.read(Self.b), .values([3]))]))
    // A rename between two names of one file changes nothing.
    let renamed = linked + [(.rename(Self.a, Self.b, replaces: true), .done)]
    #expect(self.permits(TreeModel(), renamed + [(.list("/team"), .names(["a", "b"]))]))
  }

  @Test("A backup must show all files as of one moment before its end")
  func backups() {
    func isExplained(_ contents: [TreeModel.FilePath: [UInt64]]) -> Bool {
      var history = History<TreeModel>()
      history.add(.create(Self.a, 1), .done, by: 0, from: 1, to: 2)
      history.add(.create(Self.b, 2), .done, by: 0, from: 3, to: 4)
      history.add(.readAll("/team"), .contents(contents), by: 0, from: 0, to: 5)
      history.add(.write(Self.a, 3), .done, by: 0, from: 6, to: 7)
      guard case .linearizable = Linearizability.check(history, against: TreeModel()) else { return false }
      return true
    }
    #expect(isExplained([:]))
    #expect(isExplained([Self.a: [1]]))
    #expect(isExplained([Self.a: [1], Self.b: [2]]))
    #expect(!isExplained([Self.b: [2]]))
    #expect(!isExplained([Self.a: [3], Self.b: [2]]))
  }

  @Test("A transaction is atomic, and succeeds exactly if its checks hold")
  func transactions() {
    let model = SnapshotModel(initialState: ["x/a": "1", "b": "2"])
    let change = SnapshotModel.Input.transact([.file("x/a", "1"), .file("c", nil)], writes: ["b": nil, "c": "3"])
    #expect(self.permits(model, [(change, .done), (.read, .files(["x/a": "1", "c": "3"])), (change, .refused)]))
    #expect(!self.permits(model, [(change, .done), (.read, .files(["x/a": "1", "b": "2", "c": "3"]))]))
    #expect(!self.permits(model, [(change, .refused)]))
    for other in [SnapshotModel.Input.append("x/a", "4"), .renameDirectory("x", to: "z")] {
      #expect(self.permits(model, [(other, .done), (change, .refused)]))
      #expect(!self.permits(model, [(other, .done), (change, .done)]))
    }
    let late: [(SnapshotModel.Input, SnapshotModel.Output)] = [
      (.renameDirectory("x", to: "z"), .done), (.append("x/a", "4"), .done),
    ]
    #expect(self.permits(model, late + [(.read, .files(["z/a": "14", "b": "2"]))]))
    #expect(!self.permits(model, late + [(.read, .files(["z/a": "1", "b": "2"]))]))
  }

  @Test("A link fails with either error if both apply")
  func linkErrors() {
    let operations: [(TreeModel.Input, TreeModel.Output)] = [(.create(Self.b, 1), .done)]
    #expect(self.permits(TreeModel(), operations + [(.link(Self.a, Self.b), .missing)]))
    #expect(self.permits(TreeModel(), operations + [(.link(Self.a, Self.b), .exists)]))
    #expect(!self.permits(TreeModel(), operations + [(.link(Self.a, Self.b), .done)]))
    #expect(!self.permits(TreeModel(), operations + [(.link(Self.b, Self.a), .missing)]))
  }

  @Test("A directory with a file cannot be discarded, and a file cannot be added to a discarded one")
  func directories() {
    let made: [(DirectoryModel.Input, DirectoryModel.Output)] = [
      (.make, .done), (.ensure, .done), (.addFile("a"), .done),
    ]
    #expect(self.permits(DirectoryModel(), made + [(.discard, .occupied), (.list, .names(["a"]))]))
    #expect(!self.permits(DirectoryModel(), made + [(.discard, .done)]))
    let removed = made + [(.removeFile("a"), .done), (.discard, .done)]
    #expect(
      self.permits(DirectoryModel(), removed + [(.addFile("b"), .missing), (.ensure, .done), (.list, .names([]))]))
    #expect(!self.permits(DirectoryModel(), removed + [(.addFile("b"), .done)]))
  }

  @Test("Torn and mixed contents are not taken for values")
  func records() {
    let bytes = FileRecord.bytes(of: 7) + FileRecord.bytes(of: 8)
    #expect(FileRecord.values(in: bytes) == [7, 8])
    #expect(FileRecord.values(in: Array(bytes.dropLast())) == nil)
    var changed = bytes
    changed[20] ^= 1
    #expect(FileRecord.values(in: changed) == nil)
  }
}
