// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import Testing

@testable import Transport

@Suite("Abandoned calls")
struct CallAbandonmentTests {
  enum Ending: CaseIterable { case reset, lostConnection, deadline }

  @Test(
    "A call is abandoned when its caller is gone, but not after a half-close, and never while the server drains",
    arguments: Ending.allCases, [false, true])
  func abandonment(_ ending: Ending, isDraining: Bool) throws {
    let pair = try ConnectionPair()
    let request = pair.call([[1]], metadata: ["grpc-timeout": "2S"], isEnding: false)
    pair.move()
    let stream = try #require(pair.served.first).stream
    let call = ServedCall(stream, ConnectionPair.method, port: nil, observer: nil, on: pair.server.eventLoop)
    stream.owningCall = call
    defer { call.handlerEnded() }
    request.sendEnd()
    if isDraining { stream.connection.end() }
    pair.move()
    #expect(stream.hasReceivedAll)
    #expect(!call.abandonment.isAbandoned)
    switch ending {
    case .reset: request.reset(.cancelled)
    case .lostConnection: pair.server.close(promise: nil)
    case .deadline: pair.server.embeddedEventLoop.advanceTime(by: .seconds(2))
    }
    pair.move()
    #expect(ending == .deadline ? call.isPastDeadline : !stream.isOpen)
    #expect(call.abandonment.isAbandoned == !isDraining)
  }
}
