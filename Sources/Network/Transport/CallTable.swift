// SPDX-License-Identifier: Apache-2.0

/// A service's calls that the transport serves without the gRPC runtime: all that take one request, and streams
/// where the service wants that. A process can offer the unary ones as messages, too.
package protocol CallTable {
  var unaryCalls: [UnaryCall] { get }
  var serverStreamingCalls: [SingleRequestMethod] { get }
  var clientStreamingCalls: [StreamedRequestMethod] { get }
}

extension CallTable {
  package var serverStreamingCalls: [SingleRequestMethod] { [] }
  package var clientStreamingCalls: [StreamedRequestMethod] { [] }

  package var singleRequestMethods: [SingleRequestMethod] { self.unaryCalls.map(\.method) + self.serverStreamingCalls }
}
