// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOPosix

/// Reads the metrics of a node.
struct MetricsClient: Sendable {
  /// The port on the loopback interface, as set by the node's `metrics.listen`.
  let metricsPort: Int

  /// A larger response cannot come from a node.
  private static let responseByteCountMax = 4 << 20

  /// The value of a counter without labels.
  ///
  /// - Throws: if the node does not have this counter.
  func counter(_ name: String) async throws -> Int {
    let line = try await self.metricsPage().split(separator: "\n").first { $0.hasPrefix("\(name) ") }
    guard let value = line?.split(separator: " ").last.flatMap({ Int($0) }) else {
      throw BenchFailure("the metrics of a process do not contain \(name)")
    }
    return value
  }

  private func metricsPage() async throws -> String {
    let channel = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
      .connect(host: "127.0.0.1", port: self.metricsPort) { channel in
        channel.eventLoop.makeCompletedFuture {
          try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
        }
      }
    let answer = try await channel.executeThenClose { inbound, outbound in
      try await outbound.write(ByteBuffer(string: "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"))
      var answer = ByteBuffer()
      // The node closes the connection after one response.
      for try await part in inbound where answer.readableBytes < Self.responseByteCountMax {
        answer.writeImmutableBuffer(part)
      }
      return answer
    }
    return String(buffer: answer)
  }
}
