// SPDX-License-Identifier: Apache-2.0

internal import Transport
internal import Trust

extension ConnectionError {
  /// Whether a machine has accepted the connection, but its program has not answered.
  private var isHandshakeTimeout: Bool { if case .handshakeTimedOut = self.directError { true } else { false } }

  /// Whether the node seems to exist: it hangs, or it has told a helper that it cannot connect to the caller.
  var showsRunningProcess: Bool {
    self.isHandshakeTimeout || self.dialFailure?.brokerError?.reason == "CONNECTION_NOT_MADE"
  }

  /// Whether the address has neither admitted nor refused the caller in time.
  var isTimeout: Bool { self.isHandshakeTimeout || self.dialFailure?.causes.contains(.timedOut) == true }

  /// Whether the network has no way to the address, or cannot resolve its name, as while Wi-Fi is off.
  var isNetworkDown: Bool {
    self.dialFailure?.causes.contains { [.noRoute, .hostUnreachable, .unknownHost].contains($0) } ?? false
  }

  /// Whether this node has answered instead of the expected one.
  func wasAnswered(by process: TreePath, insteadOf expected: TreePath?) -> Bool {
    if case .unexpectedPeer(expected, process) = self.directError { true } else { false }
  }
}

extension NetworkAddress {
  /// False for a node on this machine. The direct error is then the whole cause, and a relay's answer would distract.
  var mayNeedRelay: Bool { !self.isLoopback }
}
