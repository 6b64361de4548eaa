// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Mount
import Testing
import Trust

@Suite("Errors as errno")
struct MountErrnoTests {
  /// Converts `permissionDenied` to `PERMISSION_DENIED`, its name in errors.
  private func name(_ reason: Blocktree_V1_Reason) -> BlocktreeError.Reason {
    .init(rawValue: "\(reason)".map { $0.isUppercase ? "_\($0)" : $0.uppercased() }.joined())
  }

  private func number(_ reason: BlocktreeError.Reason, _ metadata: [String: String] = [:]) -> Int32 {
    MountErrno(BlocktreeError(code: .unknown, reason: reason, message: "", metadata: metadata)).errorNumber
  }

  @Test("Each reason in the schema has an errno", arguments: Blocktree_V1_Reason.allCases)
  func reasons(reason: Blocktree_V1_Reason) {
    if reason != .unspecified { #expect(MountErrno.errnoByReason[self.name(reason)] != nil, "\(self.name(reason))") }
  }

  @Test("The errno is the one that POSIX specifies")
  func numbers() {
    let expected: [(BlocktreeError.Reason, Int32)] = [
      (.notFound, ENOENT), (.alreadyExists, EEXIST), (.permissionDenied, EACCES), (.notEmpty, ENOTEMPTY),
      (.noSpace, ENOSPC), (.crossGeneration, EXDEV), (.moreReaders, EXDEV), (.outOfRange, EFBIG), (.notLeader, EIO),
      (.dataLoss, EIO), (.noKey, ENOKEY), (.noSuchAttribute, ENODATA),
    ]
    for (reason, number) in expected { #expect(self.number(reason) == number, "\(reason)") }
    #expect(self.number(.invalidPath, ["rule": "componentTooLong"]) == ENAMETOOLONG)
    #expect(self.number(.invalidPath, ["rule": "nul"]) == EINVAL)
    #expect(self.number(.limitReached, ["limit": "links"]) == EMLINK)
    #expect(self.number(.limitReached, ["limit": "open files"]) == ENFILE)
    #expect(self.number(.limitReached, ["limit": "4096", "quota_directory": "/home"]) == EDQUOT)
    #expect(self.number(.limitReached, ["limit": "4096", "quota_owner": "/ann"]) == EDQUOT)
    #expect(self.number(.shareRefused, ["cause": "CONSENT"]) == EXDEV)
    #expect(self.number(.shareRefused, ["cause": "SHARED_FOLDER"]) == EPERM)
    let moved = ["limit": "4096", "field": "files in a directory that moves between limits"]
    #expect(self.number(.limitReached, moved) == EXDEV)
  }

  @Test("An unknown reason of a newer release gets the errno of its status code")
  func codes() {
    let reason = BlocktreeError.Reason(rawValue: "OF_LATER")
    for (code, number) in [(BlocktreeError.Code.notFound, ENOENT), (.unavailable, EIO), (.deadlineExceeded, EIO)] {
      #expect(MountErrno(BlocktreeError(code: code, reason: reason, message: "")).errorNumber == number)
    }
    #expect(MountErrno(CancellationError()).errorNumber == EINTR)
    #expect(MountErrno(PathError.pathTooLong).errorNumber == ENAMETOOLONG)
  }
}
