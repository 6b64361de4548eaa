// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// Describes the standard details of our errors, so that tools such as grpcurl can show reasons.
///
/// These files are not in `Schema`: generated code for them would clash with Google's own packages.
enum ErrorDetailDescriptors {
  private typealias Field = Google_Protobuf_FieldDescriptorProto

  static var files: [Google_Protobuf_FileDescriptorProto] {
    let duration: Google_Protobuf_FileDescriptorProto = .with {
      ($0.name, $0.package, $0.syntax) = ("google/protobuf/duration.proto", "google.protobuf", "proto3")
      $0.messageType = [self.message("Duration", [self.field("seconds", .int64), self.field("nanos", .int32)])]
    }
    var entry: Google_Protobuf_DescriptorProto = self.message(
      "MetadataEntry", [self.field("key"), self.field("value")])
    entry.options.mapEntry = true
    var metadata: Field = self.field("metadata", .message, ".google.rpc.ErrorInfo.MetadataEntry")
    metadata.label = .repeated
    var info: Google_Protobuf_DescriptorProto = self.message(
      "ErrorInfo", [self.field("reason"), self.field("domain"), metadata])
    info.nestedType = [entry]
    var delay: Field = self.field("retry_delay", .message, ".google.protobuf.Duration")
    delay.jsonName = "retryDelay"
    let details: Google_Protobuf_FileDescriptorProto = .with {
      ($0.name, $0.package, $0.syntax) = ("google/rpc/error_details.proto", "google.rpc", "proto3")
      ($0.dependency, $0.messageType) = ([duration.name], [info, self.message("RetryInfo", [delay])])
    }
    return [duration, details]
  }

  /// Numbers the fields from 1.
  private static func message(_ name: String, _ fields: [Field]) -> Google_Protobuf_DescriptorProto {
    .with { message in
      (message.name, message.field) = (name, fields)
      for index in fields.indices { message.field[index].number = Int32(index + 1) }
    }
  }

  private static func field(_ name: String, _ type: Field.TypeEnum = .string, _ typeName: String? = nil) -> Field {
    .with {
      ($0.name, $0.jsonName, $0.type, $0.label) = (name, name, type, .optional)
      if let typeName { $0.typeName = typeName }
    }
  }
}
