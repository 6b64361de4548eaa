// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Links
internal import Transport
internal import Trust

extension ConnectionError {
  /// Whether a machine has accepted the connection, but its program has not answered.
  private var isHandshakeTimeout: Bool { self.mentions("\(ConnectionError.handshakeTimedOut)") }

  /// Whether the process seems to exist: it hangs, or it has told a helper that it cannot connect to the caller.
  var showsRunningProcess: Bool {
    self.isHandshakeTimeout || self.description.hasSuffix(StatusDetails(describing: LinkError.notMade("")).message)
  }

  /// Whether the address has neither admitted nor refused the caller in time.
  var isTimeout: Bool { self.isHandshakeTimeout || self.mentions("no answer in time") || self.mentions(ETIMEDOUT) }

  /// Whether the network has no way to the address, or cannot resolve its name, as while Wi-Fi is off.
  var isNetworkDown: Bool {
    [ENETUNREACH, ENETDOWN, EHOSTUNREACH, EADDRNOTAVAIL].contains { self.mentions($0) }
      || self.mentions(" is not known")
  }

  /// Whether this process has answered instead of the expected one.
  func wasAnswered(by process: TreePath, insteadOf expected: TreePath?) -> Bool {
    self.mentions("\(ConnectionError.unexpectedPeer(expected: expected, found: process))")
  }

  private func mentions(_ systemError: Int32) -> Bool { self.mentions(String(cString: strerror(systemError))) }

  /// Pools and brokers pass the cause on as text. The part after a semicolon is about helpers.
  private func mentions(_ cause: String) -> Bool { self.description.prefix { $0 != ";" }.contains(cause) }
}
