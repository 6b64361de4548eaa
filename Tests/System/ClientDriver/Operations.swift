// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation
private import Synchronization

/// Translates requests into calls of the public API.
final class Operations: Sendable {
  private let client: Client
  private let lastStat: Mutex<ReplacedFile> = Mutex(.any)
  private let echoCalls: EchoCalls = EchoCalls()

  init(_ client: Client) { self.client = client }

  /// - Returns: the value of the result.
  func perform(_ request: Request, _ exchange: Exchange) async throws -> Any? {
    let client = request.permanent == true ? self.client.permanent : self.client
    let (path, file, service) = (request.path ?? "", request.file ?? "", request.service ?? "")
    let bytes = Array((request.text ?? "").utf8)
    let search: FindKind = request.nearest == true ? .nearest : .contained
    switch request.op {
    case "stat":
      let info = try await client.stat(path)
      self.lastStat.withLock { $0 = ReplacedFile(info) }
      return info.size
    case "list":
      var names: [String] = []
      for try await entry in client.list(path) { names.append(entry.name) }
      return names
    case "mkdir": try await client.makeDirectory(path)
    case "remove": try await client.remove(path, .any)
    case "rename": try await client.rename(path, to: request.to ?? "")
    case "write" where request.ifUnchanged == true:
      try await client.write(to: path, replacing: self.lastStat.withLock { $0 }) { try await $0.write(bytes) }
    case "write": try await client.write(bytes, to: path)
    case "append": try await client.write(bytes, to: path, .append)
    case "upload": _ = try await client.upload(fromFile: file, to: path)
    case "stream": try await self.stream(FileHandle(forReadingFrom: URL(filePath: file)), to: path, request, exchange)
    case "download":
      let target = try FileHandle(forWritingTo: URL(filePath: file))
      defer { try? target.close() }
      _ = try await client.download(path, toDescriptor: target.fileDescriptor)
    case "workers":
      try await withThrowingDiscardingTaskGroup { group in
        for path in request.paths ?? [] { group.addTask { try await client.write(Array(path.utf8), to: path) } }
      }
    case "watch":
      try await client.watch(path) { report in
        if report.events.isEmpty { exchange.print(["event": "watching"]) }
        for event in report.events { exchange.print(["event": "changed", "value": event.path]) }
      }
    case "lock":
      let kind: FileLockKind = request.shared == true ? .shared : .exclusive
      try await client.withLockedFile(path, kind, patience: request.wait == true ? nil : .zero) { token in
        exchange.print(["event": "locked", "value": token])
        await exchange.pause()
      }
    case "host": try await client.host([service], in: path) { try await Self.answer($0.payload, exchange) }
    case "call":
      let answer = try await client.call(
        service, search, scope: path, .init(bytes: bytes), patience: client.timeout ?? .zero)
      return String(decoding: answer.bytes, as: UTF8.self)
    case "send": try await client.send(service, search, scope: path, .init(bytes: bytes))
    case "call_all":
      return try await client.callAll(service, scope: path, .init(bytes: bytes)).map { host in
        Self.describe(host) { String(decoding: $0.bytes, as: UTF8.self) }
      }
    case "send_all":
      return try await client.sendAll(service, scope: path, .init(bytes: bytes)).map { Self.describe($0) { "" } }
    case "grpc": return try await self.echoCalls.perform(request, client, exchange)
    default: throw CocoaError(.featureUnsupported)
    }
    return nil
  }

  private static func describe<Answer>(_ host: HostResult<Answer>, text: (Answer) -> String) -> [String] {
    switch host.result {
    case .success(let answer): [host.process, text(answer)]
    case .failure(let error): [host.process, error.reason?.rawValue ?? "\(error.code)"]
    }
  }

  private func stream(_ file: FileHandle, to path: String, _ request: Request, _ exchange: Exchange) async throws {
    let (cancellations, cancellation) = AsyncStream.makeStream(of: Void.self)
    let source = AsyncThrowingStream<[UInt8], any Error> {
      let untilPause = try (request.at ?? -1) - Int(file.offset())
      if untilPause == 0 {
        await exchange.pause()
        if request.then == "fail" { throw CocoaError(.fileReadCorruptFile) }
        if request.then == "cancel" {
          cancellation.yield()
          while !Task.isCancelled { try? await Task.sleep(for: .seconds(1)) }
          return nil
        }
      }
      return try file.read(upToCount: untilPause > 0 ? untilPause : 64 << 10).flatMap { $0.isEmpty ? nil : Array($0) }
    }
    let upload = Task {
      defer { cancellation.finish() }
      return try await self.client.write(source, to: path)
    }
    for await _ in cancellations { upload.cancel() }
    _ = try await upload.value
  }

  private static func answer(_ payload: MessagePayload, _ exchange: Exchange) async throws -> MessagePayload {
    let text = String(decoding: payload.bytes.prefix(16), as: UTF8.self)
    if text == "refuse" { throw MessageRefusal("as requested") }
    if text == "pause" { await exchange.pause() }
    exchange.print(["event": "handled", "value": text])
    return text == "large" ? MessagePayload(bytes: Array(repeating: 0, count: (1 << 20) + 1)) : payload
  }
}
