// SPDX-License-Identifier: Apache-2.0

/// The measurements that a message carries beside its body. All values are nanoseconds.
///
/// A *probe* is a message that carries nothing else: a term notice for term zero.
package struct LinkReport: Hashable, Sendable {
  /// In a heartbeat or a probe: the sender's clock, which the reply must return. Zero for none.
  package var sentAt: UInt64 = 0
  /// In a reply: `sentAt` of the request. Zero for none.
  package var echo: UInt64 = 0
  /// In a heartbeat: how long the receiver should wait for the next message, at least.
  package var silenceAllowance: UInt64 = 0
  /// In a probe: the round trip in which the sender reaches a majority. Zero if the sender should not lead.
  package var majorityRoundTrip: UInt64 = 0
  /// In an order to campaign: how long the receiver should lead even if another member is nearer to a majority.
  package var hold: UInt64 = 0

  package init() {}

  /// The report for the reply to this message.
  var reply: LinkReport {
    var reply: LinkReport = LinkReport()
    reply.echo = self.sentAt
    return reply
  }
}
