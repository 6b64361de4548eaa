// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import JSONSyntax
@testable internal import ProtobufJSON
internal import SwiftProtobuf
internal import TestSupport
internal import Testing

@Suite(.needs("python"), .timed) struct JSONMappingTests {
  let reference: Reference
  let pool: DescriptorPool

  init() async throws {
    self.reference = try await Reference.shared.value
    self.pool = try DescriptorPool(self.reference.files)
  }

  private func problem<Result>(_ body: () throws -> Result) -> String {
    #expect(throws: MappingError.self, performing: body)?.description ?? ""
  }

  @Test(arguments: Seeds.first(1))
  func randomMessagesConvertAsInPython(seed: UInt64) async throws {
    let samples = try await Reference.python("make", "\(seed)").json(Reference.self).samples
    let pairs = try samples.map { sample -> [Reference.Sample] in
      let binary = try self.pool.binary(sample.json, as: sample.type)
      let json = try self.pool.json(Array(sample.binary), as: sample.type)
      return [sample, Reference.Sample(type: sample.type, binary: Data(binary), json: json)]
    }
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    try JSONEncoder().encode(pairs).write(to: URL(filePath: "\(scratch.path)/pairs"))
    #expect(try await Reference.python("check", "\(scratch.path)/pairs").output == "150\n")
  }

  @Test func otherSpellingsAreAccepted() throws {
    let cases: [(String, String)] = [
      (#"{"oneUint64": 1.8446744073709551615e19}"#, #"{"oneUint64":"18446744073709551615"}"#),
      (#"{"int64Value": 9007199254740993.0}"#, #"{"int64Value":"9007199254740993"}"#),
      (#"{"one_int32": "-1200e-2", "oneUint32": -0e99999999999999999999}"#, #"{"oneInt32":-12}"#),
      (#"{"manyBytes": ["-_8", "+\/8\u003d"], "oneFloat": "0.1"}"#, #"{"oneFloat":0.1,"manyBytes":["+/8=","+/8="]}"#),
      (#"{"child": null, "manyBool": null, "other": null, "count": 0, "value": null}"#, #"{"value":null,"count":0}"#),
      (#"{"color": "CRIMSON", "any": {}, "duration": "-0.5s"}"#, #"{"color":"RED","any":{},"duration":"-0.500s"}"#),
      (#"{"any": {"@type": "x/google.protobuf.Empty"}}"#, #"{"any":{"@type":"x/google.protobuf.Empty"}}"#),
      (#"{"byString": {"\u00e9": "a", "e\u0301": "b"}}"#, "{\"byString\":{\"e\u{301}\":\"b\",\"\u{e9}\":\"a\"}}"),
    ]
    for (json, expected) in cases { #expect(try self.pool.json(self.pool.binary(json)) == expected) }
  }

  @Test func errorsNameTheField() {
    let cases: [(String, String)] = [
      (#"{"manyModern": [{}, {"nope": 1}]}"#, #""manyModern.1.nope" is not a field of test.Modern"#),
      (#"{"oneInt32": 2147483648}"#, #""oneInt32" must be an integer from -2147483648 to 2147483647"#),
      (#"{"oneInt64": 1.5}"#, #""oneInt64" must be an integer"#),
      (#"{"byUint64": {"-1": 0}}"#, #""byUint64.-1" must be an integer"#),
      (#"{"oneFloat": 1e39}"#, #""oneFloat" must be a number"#),
      (#"{"oneBytes": "a=b"}"#, #""oneBytes" must be base64"#),
      (#"{"manyBool": [null]}"#, #""manyBool.0" must be true or false"#),
      (#"{"color": "BLUE"}"#, #""color" is not a value of test.Color"#),
      (#"{"oneBool": true, "one_bool": true}"#, #""one_bool" is given twice"#),
      (#"{"count": 1, "other": {}}"#, #""other" cannot be used with "count""#),
      (#"{"timestamp": "today"}"#, #""timestamp" is not a valid google.protobuf.Timestamp"#),
      (#"{"any": {"@type": "x/y.Z"}}"#, #""any" needs the type y.Z"#),
      (#"{"any": {"@type": "x/test.Legacy"}}"#, #""any" must have the field "id""#),
      (#"{"any": {"@type": "x/test.Legacy", "size": 3}}"#, #""any.size" is not a value"#),
    ]
    for (json, expected) in cases { #expect(self.problem { try self.pool.binary(json) }.hasPrefix(expected)) }
    for json in ["", "{} x", "[1,]", "01", "1.", #""\ud800""#, #""\u+041""#, "\"\n\""] {
      #expect(throws: JSONFault.self) { try self.pool.binary(json) }
    }
    #expect(self.problem { try self.pool.json([0x8a, 1, 3, 0x62, 1, 0xff]) } == #""child.oneString" is not UTF-8"#)
  }

  @Test func packedAndUnpackedElementsMix() throws {
    #expect(try self.pool.json([0x20, 1, 0x22, 2, 2, 3], as: "test.Edition") == #"{"packed":[1,2,3]}"#)
  }

  @Test func unknownContentIsReported() throws {
    #expect(try BinaryToJSON([0x78, 1], as: "test.Legacy", in: self.pool).hasUnknownFields)
    let any = try BinaryToJSON([10, 3] + "x/Y".utf8 + [18, 2, 8, 1], as: "google.protobuf.Any", in: self.pool)
    #expect(String(utf8: any.json) == #"{"@type":"x/Y","@value":"CAE="}"#)
    #expect(any.missingTypes == ["Y"])
  }

  @Test func depthAndSizeAreLimited() throws {
    let deepest = String(repeating: #"{"child":"#, count: 100) + "{}" + String(repeating: "}", count: 100)
    let binary = try self.pool.binary(deepest)
    #expect(try self.pool.json(binary) == deepest)
    var deeper: [UInt8] = []
    WireValue(type: .delimited, bytes: binary[...]).write(as: 17, to: &deeper)
    for bytes in [deeper, [UInt8](repeating: 0x0b, count: 100_000)] {
      #expect(self.problem { try self.pool.json(bytes) }.hasSuffix("100 levels deep"))
    }
    let fault = #expect(throws: JSONFault.self) { try self.pool.binary(String(repeating: "[", count: 100_000)) }
    #expect(fault?.description == "line 1, column 102: this is nested more than 100 levels deep")
    #expect(self.problem { try self.pool.binary(String(repeating: " ", count: 17 << 20)) }.hasSuffix("16 MiB"))
    let file = Google_Protobuf_FileDescriptorProto.with { $0.package = String(repeating: "a", count: 513) }
    #expect(self.problem { try DescriptorPool([file]) }.hasSuffix("512 bytes"))
  }

  @Test(arguments: Seeds.first(1))
  func damagedInputGivesAnErrorOrValidJSON(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    let files = try self.reference.files
    var outputCount = 0
    for sample in self.reference.samples.prefix(usually(50, soak: 150)) {
      let pool = (try? DescriptorPool(files.map { random.damaged($0) })) ?? self.pool
      _ = TypeDescription.all(from: [sample.type], in: pool).map(\.lines)
      let (json, binary) = (Array(sample.json.utf8), Array(sample.binary))
      let inputs =
        [(pool, json, binary)] + (0..<4).map { _ in (self.pool, random.damaged(json), random.damaged(binary)) }
      for (pool, json, binary) in inputs {
        _ = try? JSONToBinary.convert(json, as: sample.type, in: pool)
        guard let output = try? BinaryToJSON(binary, as: sample.type, in: pool).json else { continue }
        _ = try JSONParser.parse(output)
        outputCount += 1
      }
    }
    #expect(outputCount > 20)
  }
}

extension SeededRandom {
  fileprivate mutating func damaged(_ bytes: [UInt8]) -> [UInt8] {
    let index = self.number(0...bytes.count)
    let inserted = self.bool() ? self.bytes(1) : Array(bytes.dropFirst(self.number(0...bytes.count)).prefix(2))
    return Array(bytes[..<index]) + inserted + bytes.dropFirst(self.chance(10) ? .max : index + inserted.count)
  }

  /// Makes declarations that `protoc` would refuse.
  fileprivate mutating func damaged(_ file: Google_Protobuf_FileDescriptorProto) -> Google_Protobuf_FileDescriptorProto
  {
    var file = file
    file.messageType = file.messageType.map { self.damaged($0) }
    return file
  }

  private mutating func damaged(_ message: Google_Protobuf_DescriptorProto) -> Google_Protobuf_DescriptorProto {
    var message = message
    message.nestedType = message.nestedType.map { self.damaged($0) }
    if self.chance(10) { message.options.mapEntry.toggle() }
    for index in message.field.indices {
      switch self.number(0...30) {
      case 0: message.field[index].type = Field.ValueType(rawValue: self.number(1...18)) ?? .group
      case 1: message.field[index].typeName = ["", ".", "Color", message.name][self.number(0...3)]
      case 2: message.field[index].number = self.chance(2) ? .min : Int32(self.number(1...9))
      case 3: message.field[index].oneofIndex = Int32(self.number(-2...2))
      case 4: message.field[index].label = self.bool() ? .repeated : .required
      case 5: message.field[index].jsonName = String(utf8: self.bytes(2))
      default: break
      }
    }
    return message
  }
}
