// SPDX-License-Identifier: Apache-2.0

import Inodes
import Testing
import Trust

@testable import Filesystem

@Suite("File ids that are reserved for clients")
struct FileIDReservationsTests {
  @Test("An id is handed out once, to its principal, and a principal displaces only its own reservations")
  func once() throws {
    let (ann, bob) = (try TreePath(parsing: "/ann"), try TreePath(parsing: "/bob"))
    var reservations = FileIDReservations()
    func take(_ number: UInt64, in generation: UInt64 = 1, for principal: TreePath) -> Bool {
      reservations.take(FileID(generation: Generation(generation), inode: InodeNumber(number)), for: principal)
    }
    reservations.add(10..<20, in: Generation(1), for: ann)
    #expect([take(10, for: bob), take(20, for: ann), take(10, in: 2, for: ann)] == [false, false, false])
    #expect([take(10, for: ann), take(10, for: ann)] == [true, false])
    for number in 100...100 + UInt64(FileIDReservations.countPerPrincipalMax) {
      reservations.add(number..<number + 1, in: Generation(1), for: bob)
    }
    #expect([take(100, for: bob), take(101, for: bob), take(19, for: ann)] == [false, true, true])
  }
}
