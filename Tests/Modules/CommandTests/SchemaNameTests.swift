// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import SwiftProtobuf
import Testing
import Trees

@testable import btrpc

@Suite("The names that btrpc rpc takes")
struct SchemaNameTests {
  /// The full name, or the text of the error.
  private func resolve(_ typed: String, _ groups: [String]...) -> String {
    do { return try SchemaName(typed).resolve(among: groups) } catch { return error.message }
  }

  @Test("A name matches by whole components, with a slash or a dot before the method")
  func forms() {
    let names = ["shop.v1.Stock/Get", "shop.v1.Stock/GetAll", "shop.v1.OldStock/Forget"]
    for typed in ["Get", "Stock/Get", "Stock.Get", "v1.Stock/Get", "shop.v1.Stock.Get", "/shop.v1.Stock/Get"] {
      #expect(self.resolve(typed, names) == names[0], "\(typed)")
    }
    for typed in ["", "/", "et", "get", "Stock", "Stock/", "Stock/Forget", "tock/Get", "v1/Stock/Get", "x.Stock/Get"] {
      #expect(self.resolve(typed, names).contains("does not exist"), "\(typed)")
    }
  }

  @Test("A full name wins over a longer one, and a method over a type")
  func precedence() {
    #expect(self.resolve("Stock/Get", ["shop.Stock/Get", "Stock/Get"]) == "Stock/Get")
    #expect(self.resolve("Get", ["shop.Stock/Get"], ["shop.Get"]) == "shop.Stock/Get")
    #expect(self.resolve("Get", ["shop.Stock/Get"], ["Get"]) == "Get")
  }

  @Test("A server's own call wins over one of the health service")
  func healthService() {
    let calls = SchemaCall.all.map(\.descriptor.fullyQualifiedMethod)
    #expect(self.resolve("Watch", calls) == "blocktree.v1.FilesystemService/Watch")
    #expect(self.resolve("Health/Watch", calls) == "grpc.health.v1.Health/Watch")
  }

  @Test("The error for an ambiguous or misspelt name has the candidates")
  func errors() {
    let names = ["a.Stock/Get", "b.Stock/Get", "a.Stock/Count"]
    #expect(self.resolve("Stock/Get", names) == "Stock/Get is ambiguous; use a.Stock/Get or b.Stock/Get")
    for typed in ["Stock/Cuont", "count", "Stok/Count"] {
      #expect(self.resolve(typed, names) == "\(typed) does not exist; did you mean a.Stock/Count?")
    }
    #expect(self.resolve("Nonsense", names) == "Nonsense does not exist; see --list")
  }

  /// Scripts rely on short names. If this test fails, rename the new call or type.
  @Test("No short name of the schema becomes ambiguous")
  func shortNamesStay() {
    let calls = SchemaCall.all.map(\.descriptor.fullyQualifiedMethod)
    let types = SchemaDescriptors.fileSet.file.flatMap { file in
      (file.service.map(\.name) + file.messageType.map(\.name) + file.enumType.map(\.name))
        .map { "\(file.package).\($0)" }
    }
    func shortName(_ name: String) -> String { String(name.split(whereSeparator: "/.".contains).last ?? "") }
    let ambiguous = [calls, types].flatMap { (names: [String]) -> [String] in
      let groups: [String: [String]] = Dictionary(grouping: names, by: shortName)
      return groups.filter { $0.value.count > 1 }.map(\.key)
    }
    #expect(ambiguous.sorted() == ["OpenSession", "ServerReflection", "ServerReflectionInfo", "Session", "Watch"])
  }
}
