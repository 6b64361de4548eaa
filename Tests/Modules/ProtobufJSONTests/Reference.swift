// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import ProtobufJSON
internal import SwiftProtobuf
internal import TestSupport

/// Descriptors and random messages from Python's protobuf.
struct Reference: Decodable {
  struct Sample: Codable {
    let type: String
    let binary: Data
    let json: String
  }

  let descriptors: Data
  let samples: [Sample]

  static let shared: Task<Reference, any Error> = Task { try await Self.python("make", "0").json(Self.self) }

  var files: [Google_Protobuf_FileDescriptorProto] {
    get throws { try Google_Protobuf_FileDescriptorSet(serializedBytes: self.descriptors).file }
  }

  static func python(_ arguments: String...) async throws -> Program.End {
    let script = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "python/reference.py")
    return try await Program.succeed(Installed.python, [script.path] + arguments)
  }
}

extension DescriptorPool {
  func binary(_ json: String, as type: String = "test.Modern") throws -> [UInt8] {
    try JSONToBinary.convert(Array(json.utf8), as: type, in: self)
  }

  func json(_ bytes: [UInt8], as type: String = "test.Modern") throws -> String {
    String(decoding: try BinaryToJSON(bytes, as: type, in: self).json, as: UTF8.self)
  }
}
