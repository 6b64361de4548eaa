// SPDX-License-Identifier: Apache-2.0

package import Trees
internal import BlocktreeClient
internal import FUSE
internal import Glibc

extension ErrorText {
  /// The line for standard error.
  package static func line(for error: any Error) -> String { Terminal.escaped("btrpc: \(self.message(for: error))") }

  static func message(for error: any Error) -> String {
    let text: String = (error as? FUSEMountError).map(self.mountText) ?? self.text(for: error)
    // The text of a timeout has this warning already.
    guard let status = PathFailure.cause(of: error) as? BlocktreeError, status.followsLostAnswer,
      status.code != .deadlineExceeded
    else { return text }
    return "\(text) (the request may have been carried out; check before you repeat it)"
  }

  private static func mountText(for error: FUSEMountError) -> String {
    switch error {
    case .oldKernel: "mounting needs Linux 5.4 or later"
    case .occupied(let path, let source):
      "\(path): \(source) is mounted there already; unmount it, or choose another folder"
    case .notResponding(let path, let source):
      "\(path): \(source) is mounted there, but does not answer; unmount it with 'btrpc umount --force'"
    case .notMounted(let path): "\(path): this is not a folder that 'btrpc mount' has mounted; see 'btrpc mount --list'"
    case .noHelper: "only root can mount without fusermount3; install the package fuse3"
    case .refused(let words): words
    case .system(let action, EBUSY): "cannot \(action): a program uses it; end the program, or use --lazy or --force"
    case .system(let action, let number): "cannot \(action): \(String(cString: strerror(number)))"
    }
  }
}
