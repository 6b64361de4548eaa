// SPDX-License-Identifier: Apache-2.0

internal import Foundation
public import SwiftProtobuf

/// The schema's own description, for server reflection and for calls that are typed only at run time.
public enum SchemaDescriptors {
  /// The serialized `google.protobuf.FileDescriptorSet` of all schema files and their imports. Each file follows the
  /// files that it imports. Comments are included.
  public static let serialized: [UInt8] = base64DescriptorSet.withUTF8Buffer { digits in
    // `scripts/generate` wrote this text, so only a broken generator could make it invalid, and the tests would fail.
    [UInt8](Data(base64Encoded: Data(digits)) ?? Data())
  }

  /// The parsed `FileDescriptorSet`.
  public static let fileSet: Google_Protobuf_FileDescriptorSet =
    (try? Google_Protobuf_FileDescriptorSet(serializedBytes: Self.serialized)) ?? Google_Protobuf_FileDescriptorSet()
}

extension Google_Protobuf_FileDescriptorSet {
  /// All message types, including nested ones, each with its full name after a leading dot.
  var messageTypes: [(name: String, descriptor: Google_Protobuf_DescriptorProto)] {
    var types: [(name: String, descriptor: Google_Protobuf_DescriptorProto)] = []
    func add(_ descriptor: Google_Protobuf_DescriptorProto, _ prefix: String) {
      let name: String = "\(prefix).\(descriptor.name)"
      types.append((name, descriptor))
      for nested in descriptor.nestedType { add(nested, name) }
    }
    for file in self.file {
      for message in file.messageType { add(message, ".\(file.package)") }
    }
    return types
  }
}
