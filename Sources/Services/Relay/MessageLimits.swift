// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// Limits for programs and their callers. The schema documents them.
package enum MessageLimits {
  /// Size of a payload, in bytes.
  package static let payloadByteCountMax = 1 << 20
  /// Length of a payload's type name, in bytes.
  package static let typeNameByteCountMax = 255
  /// Length of a program's reason for refusing a call, in bytes.
  package static let refusalByteCountMax = 1_024
  /// Messages waiting for one program. Principals share this limit and the others of a process, see `FairShare`.
  package static let mailboxMessageCountMax = 1_024
  /// Messages sent to one program and not confirmed yet. Further ones are refused.
  package static let unconfirmedMessagesMax = 16_384
  /// The most calls that a program may ask to handle at a time.
  package static let concurrencyMax = 256
  /// Calls that a program handles at a time if it does not choose a number.
  package static let concurrencyDefault = 16
  /// Services hosted by one program.
  package static let servicesPerProgramMax = 16
  /// Programs attached to one process.
  package static let programsMax = 1_024
  /// Attached programs with the credential of one principal.
  package static let programsOfPrincipalMax = 64
  /// How often the process checks again whether an attached program may still host its services.
  package static let permissionCheckInterval = Duration.seconds(2)
  /// Size of all messages that programs have not answered or received yet, in bytes.
  package static let memoryByteCountMax = 256 << 20
  /// Estimated memory of a message in addition to its payload, in bytes.
  static let overheadByteCount = 128
  /// Messages in one request of a session.
  package static let sessionMessagesPerRequestMax = 256
  /// Destinations that a session may number.
  package static let sessionAddressesMax = 1_024
  /// Messages of a session in flight at a time.
  package static let sessionInFlightCountMax = 256
  package static let sessionInFlightByteCountMax = 4 << 20
  /// Unconfirmed messages of a session that need no answer. Further ones count as messages in flight.
  package static let sessionUnconfirmedMessagesMax = 4_096
  /// Replies that a program may send in one message of its stream. Each answers another call.
  package static let repliesPerBatchMax = 256
  /// Messages waiting for the program's stream. Further ones wait in its mailbox, which is slower, so this limit has
  /// room for several sessions.
  package static let outboxCountMax = 4_096
  /// Messages that a program gets in one response.
  package static let programMessagesPerResponseMax = 256
  /// Actors that one request may name if it does not wait for the end of one.
  package static let queriedActorsPerRequestMax = 1_024
  /// Actors that one request may name if it waits until one of them ends.
  package static let actorsPerWaitMax = 64
  /// Actors awaited at one process.
  package static let awaitedActorsMax = 65_536
  /// Messages that a member has forwarded, and whose results it awaits.
  static let forwardedMessagesMax: Int = 2_048
  /// Size of a list of hosts, in bytes.
  static let hostListByteCountMax: Int = 1 << 20
  /// How long another process may take to accept a connection, or to list its programs.
  package static let peerTimeout: Duration = .seconds(2)
  package static let actorEndWaitMax = Duration.seconds(60)
  package static let timeoutMax: Duration = MessageTimeouts.longest
}
