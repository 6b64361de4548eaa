// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import FoundationEssentials
internal import GRPCCore
internal import Trees

/// The options of `btrpc rpc` that choose the server, its types and the metadata.
struct RpcOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp("The directory in which the service is exposed.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var scope: RemotePath?

  @Option(help: ArgumentHelp("The service, as it was named for 'btrpc expose'.", valueName: "name"))
  var service: String?

  @Option(
    help: ArgumentHelp(
      "Read the types from this descriptor set instead of the server's reflection.", valueName: "file"),
    completion: .file())
  var descriptors: String?

  @Option(
    help: ArgumentHelp("Show a method, a gRPC service or a type, with the types that it uses.", valueName: "name"))
  var describe: String?

  @Flag(help: "With --describe, also show the advanced methods and fields, and all types of a response.")
  var all: Bool = false

  @Option(
    name: [.customShort("H"), .long],
    help: ArgumentHelp("Send metadata, in base64 if the name ends in -bin; may be repeated.", valueName: "name:value"))
  var metadata: [String] = []

  @Flag(help: "Print the server's metadata on standard error.")
  var showMetadata: Bool = false

  /// The headers that gRPC sets itself, and those that HTTP/2 forbids.
  private static let reservedNames: Set<String> = [
    "content-type", "content-length", "te", "host", "connection", "keep-alive", "proxy-connection",
    "transfer-encoding", "upgrade",
  ]

  func validate() throws {
    if self.scope == nil ? (self.service ?? self.descriptors) != nil : self.service == nil {
      throw ValidationError("Name an exposed service with --scope and --service.")
    }
    if self.all, self.describe == nil { throw ValidationError("Use --all only with --describe.") }
    _ = try self.requestMetadata()
  }

  /// Errors do not repeat values, which may be secret.
  func requestMetadata() throws -> Metadata {
    var metadata = Metadata()
    for entry in self.metadata {
      let name = entry.prefix { $0 != ":" }.lowercased()
      guard entry.utf8.allSatisfy({ (0x20..<0x7f).contains($0) }), entry.contains(":"), !name.isEmpty,
        name.allSatisfy({ $0.isLetter || $0.isNumber || "-_.".contains($0) })
      else { throw ValidationError("Metadata must be 'name: value', in printable ASCII.") }
      guard !name.hasPrefix("grpc-"), !name.hasPrefix("blocktree-"), !Self.reservedNames.contains(name) else {
        throw ValidationError("The metadata \(name) is reserved.")
      }
      var value = String(entry.dropFirst(name.count + 1).drop { $0 == " " })
      while value.last == " " { value.removeLast() }
      if !name.hasSuffix("-bin") {
        metadata.addString(value, forKey: name)
      } else if let bytes = Data(base64Encoded: value + String(repeating: "=", count: -value.count & 3)) {
        metadata.addBinary(Array(bytes), forKey: name)
      } else {
        throw ValidationError("The value of \(name) must be base64.")
      }
    }
    return metadata
  }
}
