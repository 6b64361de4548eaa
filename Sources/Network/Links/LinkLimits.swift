// SPDX-License-Identifier: Apache-2.0

/// The limits of connections that are made with the help of other processes.
package struct LinkLimits: Hashable, Sendable {
  // MARK: Requests

  /// The maximum size of an encoded offer.
  package static let encodedOfferByteCountMax = 8 << 10
  package static let signatureByteCountMax = 512
  /// The maximum number of addresses of an offer that are dialled.
  package static let offeredAddressCountMax = 4
  package static let hopCountMax = 8
  /// How long an offer is valid. Two clocks may differ by ``clockSkew``.
  package static let dialBackOfferLifetime = Duration.seconds(30)
  package static let clockSkew = Duration.seconds(60)
  /// The number of offers that are remembered, so that none is accepted twice. Principals share this room; offers
  /// beyond it are refused.
  package static let rememberedOfferCountMax = 8_192
  /// The maximum number of requests for connections that this process handles at a time. An eighth is reserved for its
  /// operators.
  package static let concurrentRequestsMax = 1_024
  /// The maximum number of these requests for one principal.
  package static let concurrentRequestsPerPrincipalMax = 64

  // MARK: Tunnels

  /// The maximum number of tunnels through this process, including those that wait for their ends. An eighth is
  /// reserved for operators of the process.
  package var tunnelCountMax = 256
  /// The maximum number of these tunnels for one principal.
  package var tunnelCountOfPrincipalMax = 32
  /// How long a tunnel waits for its two ends.
  package var tunnelSetupTimeout = Duration.seconds(10)

  // MARK: Kept connections

  /// The maximum number of reverse connections that this process keeps. Directories share them, see `FairShare`.
  package static let reverseConnectionCountMax = 2_048
  /// The number of processes above to which this one keeps connections. With two, one is left when the other fails.
  package static let ancestorConnectionCount = 2
  /// The maximum number of processes of the same directory to which this one keeps connections.
  package static let siblingConnectionCountMax = 32
  /// How often a keepalive is sent on an idle kept connection. Firewalls forget connections without traffic.
  package static let keepaliveInterval = Duration.seconds(15)
  /// The timeout for the answer to a keepalive.
  package static let keepaliveTimeout = Duration.seconds(10)
  /// The pause before a broken connection is dialled again. It doubles with each failure, up to ``redialPauseMax``. The
  /// actual pause is random, between half of this and all of it.
  package static let initialRedialPause = Duration.milliseconds(500)
  /// The longest pause before a broken connection is dialled again, except to processes below.
  package static let redialPauseMax = Duration.seconds(15)
  /// How long after the loss of the last connection upwards the pause does not grow. The process above is probably
  /// restarting, and calls wait for it as their relay.
  static let quickRedialPeriod: Duration = .seconds(30)
  /// How long processes below may take to dial this one before it dials them.
  package var descendantDialDelay = Duration.seconds(5)
  /// The longest pause between two attempts to dial a process below.
  package static let descendantRedialPauseMax = Duration.seconds(60)
  /// The maximum number of processes below that are dialled at a time.
  package static let descendantDialCountMax = 32

  // MARK: Asking for help

  /// How long a process is dialled before other processes are asked for help.
  package static let brokerDelay = Duration.milliseconds(300)
  /// The maximum number of processes that are asked for help with one connection.
  package static let helperCountMax = 16
  /// How long to wait for a helper before the next one is asked as well.
  package static let nextHelperDelay = Duration.milliseconds(300)
  /// The timeout for connecting to a helper. A slower dial continues, and serves the next request.
  package var helperConnectTimeout = Duration.seconds(2)
  /// The timeout for a helper's answer on a local network. The connection adds time for its round trips.
  package var helperAnswerTimeout = Duration.seconds(6)
  /// After other processes could not help to reach a process, how long to wait before they are asked about it again.
  /// The time doubles with each failure, up to ``helpRetryDelayMax``.
  package static let initialHelpRetryDelay = Duration.milliseconds(250)
  /// The longest time before other processes are asked again for help with the same process.
  package var helpRetryDelayMax: Duration = .seconds(8)
  /// How long a caller is dialled at its addresses before the relay is used.
  package var callerDialTimeout = Duration.milliseconds(1_500)
  /// How long an address is dialled to which another connection is open. It is more likely slow than wrong.
  var provenAddressDialTimeout: Duration { max(self.callerDialTimeout, .seconds(10)) }
  /// How long a caller that could not be dialled is not dialled again, except at the address of a kept connection.
  package var callbackRetryDelay = Duration.seconds(60)

  package init() {}

  /// The limits of a relay that serves this many connections. Tunnels get half of them, and one principal an eighth.
  package init(connectionCountMax: Int) {
    self.tunnelCountMax = max(self.tunnelCountMax, connectionCountMax / 4)
    self.tunnelCountOfPrincipalMax = max(self.tunnelCountOfPrincipalMax, connectionCountMax / 16)
  }
}
