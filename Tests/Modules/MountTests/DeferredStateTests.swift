// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("The state of deferred files")
struct DeferredStateTests {
  private static let ids: [FileID] = (1...3).map { FileID(generation: 1, inode: $0) }
  private static let empty: DeferredContent = DeferredContent(
    Self.ids[0], FileCreation(mode: 0o644, isExclusive: true), owner: "/ann", group: "/")

  @Test("Holes, large contents and set-id bits are refused without a change")
  func content() {
    var content: DeferredContent = Self.empty
    let results: [Bool] = [
      content.write([1, 2, 3], at: 0, setting: .init()), content.write([4, 5], at: 2, setting: .init(mode: 0o600)),
      content.write([6], at: nil, setting: .init()), content.write([7], at: .max, setting: .init()),
      content.write(Array(repeating: 8, count: DeferredContent.byteCountMax), at: 1, setting: .init(mode: 0o666)),
      content.write([9], at: 0, setting: .init(mode: 0o4755)),
    ]
    #expect(results == [true, true, true, false, false, false])
    #expect(content.bytes == [1, 2, 4, 5, 6] && content.info.size == 5 && content.prepared.mode == 0o600)
  }

  @Test("Deferring gives no principal more permissions")
  func permissions() {
    #expect(AttributeChanges(mode: 0o640).restricts(Self.empty.info))
    #expect(!AttributeChanges(mode: 0o664, group: "/ann").restricts(Self.empty.info))
    var file = PreparedFile(id: Self.ids[0], mode: 0o660)
    file.group = "/ann"
    #expect(file.fallbackMode == 0o600)
  }

  @Test("A file that was stored with another id keeps its number, and ends the reservation")
  func translation() {
    var (reserved, now) = (ReservedFileIDs(), ContinuousClock.now)
    reserved.add(Self.ids, at: now)
    #expect(reserved.take(in: 1, at: now + ReservedFileIDs.lifetime) == nil)
    #expect(reserved.take(in: 1, at: now) == Self.ids[0])
    let stored = FileID(generation: 1, inode: 9)
    reserved.record(Self.ids[0], storedAs: stored)
    #expect(reserved.shown(stored) == Self.ids[0])
    #expect(reserved.stored(PathAndFileID(.root, .init(Self.ids[0]))).knownFile?.file == stored)
    #expect(reserved.take(in: 1, at: now) == nil)
  }
}
