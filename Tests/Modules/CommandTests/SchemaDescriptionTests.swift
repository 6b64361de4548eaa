// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import SwiftProtobuf
import Testing

@testable import btrpc

@Suite("The output of btrpc rpc --describe")
struct SchemaDescriptionTests {
  private func describe(
    _ name: String, all: Bool = false, in files: [Google_Protobuf_FileDescriptorProto] = SchemaDescriptors.fileSet.file
  ) async throws -> String {
    let schema = try ServerSchema(files)
    let description = try await SchemaDescription(of: SchemaName(name), in: schema, isComplete: all)
    return description.lines.joined(separator: "\n")
  }

  @Test("Write fits into 60 lines, which have its everyday fields, and say how to see the rest")
  func write() async throws {
    let text = try await self.describe("Write")
    #expect(text.split(separator: "\n").count <= 60)
    for part in ["string path = 1;", "total_byte_count = 4;", "bool permanent = 12;", "WRITE_MODE_APPEND", "--all"] {
      #expect(text.contains(part))
    }
    for part in ["KnownFile", "replaced_to_trash", "replacedToTrash", "WRITE_MODE_ENLARGE"] {
      #expect(!text.contains(part))
    }
  }

  @Test("A complete description has the advanced fields and all types")
  func complete() async throws {
    let text = try await self.describe("Write", all: true)
    for part in ["message blocktree.v1.KnownFile {", "replacedToTrash", "WRITE_MODE_ENLARGE", "key_epoch = 17;"] {
      #expect(text.contains(part))
    }
    #expect(!text.contains("--all") && !text.contains(SourceComments.advancedMarker))
  }

  @Test("A read, an advanced call and a type are described with the everyday fields of all their types")
  func others() async throws {
    for name in ["Stat", "MakeSymbolicLink", "FileInfo"] {
      let text = try await self.describe(name)
      #expect(text.contains("content_token = 28;") && text.contains("FILE_TYPE_DIRECTORY") && text.contains("--all"))
      #expect(!text.contains("key_epoch"))
    }
  }

  @Test("A service is described with its everyday calls")
  func service() async throws {
    let everyday = try await self.describe("FilesystemService")
    let complete = try await self.describe("FilesystemService", all: true)
    #expect(everyday.contains("FilesystemService/Watch (") && !everyday.contains("FilesystemService/Drain ("))
    #expect(complete.contains("FilesystemService/Drain ("))
  }

  @Test("A schema without the marker is described completely, in the order of its declarations")
  func unmarked() async throws {
    let file = try Google_Protobuf_FileDescriptorProto(
      textFormatString: """
        name: "shop.proto" package: "shop" syntax: "proto3"
        message_type {
          name: "Item"
          field { name: "label" number: 2 type: TYPE_STRING }
          field { name: "id" number: 1 type: TYPE_INT64 }
        }
        source_code_info { location { path: [4, 0, 2, 0] leading_comments: " Advanced users set this." } }
        """)
    let text = try await self.describe("Item", in: [file])
    #expect(text == "message shop.Item {\n  // Advanced users set this.\n  string label = 2;\n  int64 id = 1;\n}")
  }
}
