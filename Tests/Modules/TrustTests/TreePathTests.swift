// SPDX-License-Identifier: Apache-2.0

import Crypto
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("Paths")
struct TreePathTests {
  @Test("Printing undoes parsing", arguments: ["/", "/a", "/a/b", "/a b/c%d/…", "/.a/..b/...", "/ä/a\u{308}", "/~"])
  func roundTrip(text: String) throws {
    let parsed = try TreePath(parsing: text)
    #expect(Array(parsed.description.utf8) == Array(text.utf8))
    #expect(try TreePath(parsing: Array(text.utf8)) == parsed)
    #expect(try TreePath(parsed.components) == parsed)
    #expect(parsed.depth == parsed.components.count)
  }

  @Test(
    "An invalid path is refused with the reason",
    arguments: [
      ("", PathError.empty), ("a", .notAbsolute), ("a/b", .notAbsolute), ("//", .emptyComponent),
      ("/a/", .emptyComponent), ("//a", .emptyComponent), ("/a//b", .emptyComponent), ("/.", .dotComponent),
      ("/..", .dotComponent), ("/a/../b", .dotComponent), ("/a/.", .dotComponent), ("/a\0", .nul),
      ("/" + String(repeating: "x", count: 256), .componentTooLong),
      (String(repeating: "/" + String(repeating: "x", count: 255), count: 16) + "/", .pathTooLong),
    ])
  func refused(text: String, reason: PathError) {
    #expect(throws: reason) { try TreePath(parsing: text) }
    #expect(throws: reason) { try TreePath(parsing: Array(text.utf8)) }
  }

  @Test("A path has at most 4,096 bytes, and a component at most 255")
  func limits() throws {
    let longest = String(repeating: "/" + String(repeating: "x", count: 255), count: 16)
    #expect(longest.utf8.count == 4096)
    let parsed = try TreePath(parsing: longest)
    #expect(parsed.depth == 16)
    #expect(throws: PathError.pathTooLong) { try parsed.appending("y") }
    #expect(throws: PathError.pathTooLong) { try TreePath(parsed.components + [PathComponent("y")]) }
  }

  @Test("A path must be UTF-8", arguments: [[0xff], [0xc0, 0xaf], [0xed, 0xa0, 0x80], [0xc3]] as [[UInt8]])
  func notUTF8(bytes: [UInt8]) {
    #expect(throws: PathError.notUTF8) { try TreePath(parsing: Array("/a/".utf8) + bytes) }
    #expect(throws: PathError.notUTF8) { try PathComponent(bytes: bytes) }
  }

  @Test("Paths are compared by bytes, so composed and decomposed letters differ")
  func bytesNotCharacters() throws {
    let composed = try TreePath(parsing: "/\u{e4}")
    let decomposed = try TreePath(parsing: "/a\u{308}")
    #expect("/\u{e4}" == "/a\u{308}")
    #expect(composed != decomposed)
    #expect(Set([composed, decomposed]).count == 2)
    #expect(try PathComponent("\u{e4}") != PathComponent("a\u{308}"))
    #expect(!(try decomposed.appending("x")).bytes.starts(with: composed.bytes))
  }

  @Test("An invalid component is refused with the reason")
  func component() {
    #expect(throws: PathError.emptyComponent) { try PathComponent("") }
    #expect(throws: PathError.slash) { try PathComponent("a/b") }
    #expect(throws: PathError.slash) { try PathComponent("/") }
    #expect(throws: PathError.dotComponent) { try PathComponent(".") }
    #expect(throws: PathError.dotComponent) { try PathComponent("..") }
    #expect(throws: PathError.nul) { try PathComponent("a\0b") }
    #expect(throws: PathError.componentTooLong) { try PathComponent(String(repeating: "ä", count: 128)) }
  }

  @Test("A path knows its ancestors and descendants")
  func ancestry() {
    #expect(path("/a").isAncestor(of: path("/a/b")))
    #expect(path("/a").isAncestor(of: path("/a/b/c")))
    #expect(path("/").isAncestor(of: path("/a")))
    #expect(!path("/").isAncestor(of: path("/")))
    #expect(!path("/a").isAncestor(of: path("/a")))
    #expect(!path("/a").isAncestor(of: path("/ab")))
    #expect(!path("/a").isAncestor(of: path("/ab/c")))
    #expect(!path("/a/b").isAncestor(of: path("/a")))
    #expect(!path("/a").isAncestor(of: path("/")))
    #expect(path("/a").isSameOrAncestor(of: path("/a")))
    #expect(!path("/a").isSameOrAncestor(of: path("/ab")))
    #expect(path("/a/b/c").ancestors == [path("/"), path("/a"), path("/a/b")])
    #expect(path("/").ancestors == [])
    #expect(path("/a/b").parent == path("/a"))
    #expect(path("/a").parent == .root)
    #expect(path("/").parent == nil)
    #expect(path("/a/b").last?.description == "b")
    #expect(path("/").last == nil)
  }

  @Test("Random paths behave like a simple model")
  func model() throws {
    var random = SeededRandom()
    let names = ["a", "b", "ab", "a b", "ä", "%2F", "..."]
    for _ in 0..<2000 {
      let first = (0..<Int.random(in: 0...4, using: &random)).map { _ in names.randomElement(using: &random) ?? "a" }
      let second = (0..<Int.random(in: 0...4, using: &random)).map { _ in names.randomElement(using: &random) ?? "a" }
      var left = TreePath.root
      for name in first { left = try left.appending(name) }
      let right = try TreePath(parsing: "/" + second.joined(separator: "/"))
      #expect(left.description == "/" + first.joined(separator: "/"))
      #expect(left.isAncestor(of: right) == (second.count > first.count && second.starts(with: first)))
      #expect(
        left.parent == (first.isEmpty ? nil : try TreePath(parsing: "/" + first.dropLast().joined(separator: "/"))))
      #expect(left.ancestors.allSatisfy { $0.isAncestor(of: left) })
      #expect(left.ancestors.count == left.depth)
    }
  }
}

@Suite("Paths in a domain")
struct DomainPathTests {
  let domain = DomainID(rootKey: SigningKey().verifyingKey)

  @Test("A path is printed as a URI with all reserved bytes encoded")
  func canonical() throws {
    let text = DomainPath(domain: domain, path: path("/a b/c%d/ä/~_-.x")).uri
    #expect(text == "bt://\(domain)/a%20b/c%25d/%C3%A4/~_-.x")
    #expect(DomainPath(domain: domain, path: .root).uri == "bt://\(domain)/")
  }

  @Test("Parsing a printed URI preserves every byte")
  func roundTrip() throws {
    var random = SeededRandom()
    for _ in 0..<500 {
      var components: [PathComponent] = []
      while components.count < 4, Bool.random(using: &random) || Bool.random(using: &random) {
        let scalars = (0..<Int.random(in: 1...12, using: &random)).compactMap { _ in
          Unicode.Scalar(UInt32.random(in: 1...0x2fff, using: &random))
        }
        let name = String(String.UnicodeScalarView(scalars))
        if let component = try? PathComponent(name) { components.append(component) }
      }
      let place = DomainPath(domain: domain, path: try TreePath(components))
      #expect(try DomainPath(canonical: place.uri) == place)
      #expect(try DomainPath(parsing: place.uri) == place)
      #expect(place.uri.utf8.allSatisfy { $0 < 128 && $0 > 32 })
      // Text without encoding, as people type it, is accepted if it is unambiguous.
      let typed = "bt://\(domain)\(place.path)"
      // Compare bytes: `%` followed by a combining mark is another character.
      if !typed.utf8.contains(UInt8(ascii: "%")) { #expect(try DomainPath(parsing: typed) == place) }
    }
  }

  @Test(
    "A path has exactly one canonical URI, and deceptive ones are refused",
    arguments: [
      "%61", "%2E%2E", "%2e", "a%2Fb", "a%00", "%", "%4", "%zz", "a%c3%a4", "a b", "a?b", "a#b", "ä", "%C3", "a//b",
      "a/", "a;b", "%E2%84%AA%", "..", "a/../b",
    ])
  func tricks(text: String) {
    #expect(throws: PathError.self) { try DomainPath(canonical: "bt://\(domain)/\(text)") }
  }

  @Test("A lenient URI decoder does not turn a path into another one")
  func lenient() throws {
    #expect(try DomainPath(parsing: "bt://\(domain)/a%c3%a4 b").path == path("/aä b"))
    #expect(throws: PathError.slash) { try DomainPath(parsing: "bt://\(domain)/a%2Fb") }
    #expect(throws: PathError.dotComponent) { try DomainPath(parsing: "bt://\(domain)/%2e%2E/b") }
    #expect(throws: PathError.nul) { try DomainPath(parsing: "bt://\(domain)/a%00") }
    #expect(throws: PathError.invalidURI) { try DomainPath(parsing: "bt://\(domain)") }
    #expect(throws: PathError.invalidURI) { try DomainPath(parsing: "BT://\(domain)/") }
    #expect(throws: PathError.invalidURI) { try DomainPath(parsing: "http://\(domain)/") }
    #expect(throws: PathError.invalidURI) { try DomainPath(parsing: "bt://\(domain)a/") }
    #expect(throws: PathError.invalidDomain) { try DomainPath(parsing: "bt://\(domain.description.uppercased())/") }
    #expect(throws: PathError.invalidDomain) { try DomainPath(parsing: "bt://user@\(domain)/") }
  }

  @Test("DNS names are nested like directories, at any depth")
  func dnsNames() throws {
    var here = TreePath.root
    var names: [String] = []
    for depth in 0...40 {
      let name = DomainPath(domain: domain, path: here).dnsName
      #expect(name.utf8.count <= 253)
      #expect(name.split(separator: ".").allSatisfy { $0.utf8.count <= 63 })
      #expect(!names.contains(name))
      for (above, ancestor) in names.prefix(DomainPath.authorityDirectoryDepthMax + 1).enumerated() where above < depth
      {
        #expect(name.hasSuffix("." + ancestor))
      }
      names.append(name)
      here = try here.appending("directory \(depth)")
    }
    #expect(names[0] == "\(domain).blocktree.internal")
    let sibling = DomainPath(domain: domain, path: path("/b")).dnsName
    #expect(!DomainPath(domain: domain, path: path("/a/b")).dnsName.hasSuffix(sibling))
  }
}

@Suite("Domain ids")
struct DomainIDTests {
  @Test("A domain id is a text of 52 characters that can be parsed")
  func roundTrip() throws {
    for _ in 0..<50 {
      let domain = DomainID(rootKey: SigningKey().verifyingKey)
      #expect(domain.description.count == 52)
      #expect(try DomainID(parsing: domain.description) == domain)
    }
  }

  @Test("A domain id has exactly one text")
  func oneText() {
    let text = DomainID(digest: .zero).description
    #expect(text == String(repeating: "a", count: 52))
    // The last character holds one bit only: `b` differs from `a` in unused bits.
    #expect(throws: PathError.invalidDomain) { try DomainID(parsing: text.dropLast() + "b") }
    #expect(throws: Never.self) { try DomainID(parsing: text.dropLast() + "q") }
    for wrong in [
      "", text + "a", String(text.dropLast()), text.uppercased(), text.dropLast() + "=", text.dropLast() + "1",
    ] {
      #expect(throws: PathError.invalidDomain) { try DomainID(parsing: wrong) }
    }
  }

  @Test("A domain id is the SHA-256 of the root's public key info")
  func ofKey() throws {
    let key = SigningKey().verifyingKey
    #expect(DomainID(rootKey: key).digest == Digest32(sha256: Array(key.key.derRepresentation)))
  }
}

@Suite("Digests")
struct DigestTests {
  @Test("A digest is SHA-256, prints as hexadecimal digits, and is ordered by bytes")
  func basics() throws {
    let digest = Digest32(sha256: Array("abc".utf8))
    #expect(digest.description == "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad")
    #expect(Digest32(sha256: "abc".utf8) == digest)
    #expect(Digest32(bytes: digest.bytes) == digest)
    #expect(Digest32(bytes: digest.bytes.dropLast()) == nil)
    #expect(Digest32(bytes: digest.bytes + [0]) == nil)
    #expect(Digest32.zero < digest)
    #expect(Digest32.zero.bytes == [UInt8](repeating: 0, count: 32))
  }
}
