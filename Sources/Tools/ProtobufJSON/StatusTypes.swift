// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// `google.rpc.Status` and its standard details. Servers send them although their schemas do not import them.
package enum StatusTypes {
  package static let status: String = "google.rpc.Status"

  /// The fields of each message, numbered from 1, as "name type". The default type is string; `[]` means repeated.
  private static let messages: [String: [String]] = [
    "Status": ["code int32", "message", "details protobuf.Any []"],
    "Entry": ["key", "value"],
    "ErrorInfo": ["reason", "domain", "metadata rpc.Entry []"],
    "RetryInfo": ["retry_delay protobuf.Duration"],
    "DebugInfo": ["stack_entries string []", "detail"],
    "QuotaFailure": ["violations rpc.QuotaFailure.Violation []"],
    "QuotaFailure.Violation": [
      "subject", "description", "api_service", "quota_metric", "quota_id", "quota_dimensions rpc.Entry []",
      "quota_value int64", "future_quota_value int64 optional",
    ],
    "PreconditionFailure": ["violations rpc.PreconditionFailure.Violation []"],
    "PreconditionFailure.Violation": ["type", "subject", "description"],
    "BadRequest": ["field_violations rpc.BadRequest.FieldViolation []"],
    "BadRequest.FieldViolation": ["field", "description", "reason", "localized_message rpc.LocalizedMessage"],
    "RequestInfo": ["request_id", "serving_data"],
    "ResourceInfo": ["resource_type", "resource_name", "owner", "description"],
    "Help": ["links rpc.Help.Link []"],
    "Help.Link": ["description", "url"],
    "LocalizedMessage": ["locale", "message"],
  ]

  static let file: Google_Protobuf_FileDescriptorProto = .with { file in
    (file.package, file.syntax) = ("google.rpc", "proto3")
    file.messageType = Self.messages.map { name, fields in
      .with { ($0.name, $0.options.mapEntry, $0.field) = (name, name == "Entry", zip(1..., fields).map(Self.field)) }
    }
  }

  private static func field(number: Int32, declaration: String) -> Google_Protobuf_FieldDescriptorProto {
    let words = declaration.split(separator: " ")
    return .with { field in
      (field.name, field.number, field.proto3Optional) = (String(words[0]), number, words.last == "optional")
      if words.last == "[]" { field.label = .repeated }
      switch words.dropFirst().first ?? "string" {
      case "string": field.type = .string
      case "int32": field.type = .int32
      case "int64": field.type = .int64
      case let name: field.typeName = ".google.\(name)"
      }
    }
  }
}
