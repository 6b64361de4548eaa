// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The WebDAV properties of a file. Live properties follow from the file itself. Clients can store further ones (dead
/// properties), which become extended attributes.
package enum DAVProperties {
  /// The properties that a client asks for (RFC 4918, 9.1).
  package enum PropertyRequest: Hashable, Sendable {
    /// All common and stored properties, and the named ones.
    case all(including: [XMLElement.Name])
    /// The names of all properties, without values.
    case names
    case some([XMLElement.Name])

    /// The response repeats the requested names for each file.
    private static let nameByteCountMax: Int = 16 << 10

    /// Nil if the body is not a valid request. An empty body asks for all properties.
    package init?(_ body: [UInt8]) throws(XMLReader.Fault) {
      if body.isEmpty {
        self = .all(including: [])
        return
      }
      let element = try XMLReader.read(body, nameByteCountMax: Self.nameByteCountMax)
      guard element.name == .dav("propfind") else { return nil }
      if let some = element.first(.dav("prop")) {
        self = .some(Self.distinctNames(in: some))
      } else if element.first(.dav("propname")) != nil {
        self = .names
      } else if element.first(.dav("allprop")) != nil {
        self = .all(including: Self.distinctNames(in: element.first(.dav("include"))))
      } else {
        return nil
      }
    }

    /// A repeated name would repeat its value, which can be large.
    private static func distinctNames(in list: XMLElement?) -> [XMLElement.Name] {
      var seen: Set<XMLElement.Name> = []
      return (list?.elements ?? []).map(\.name).filter { seen.insert($0).inserted }
    }

    /// The names that the answer for one file must have.
    ///
    /// - Parameter stored: names of the properties that clients have stored with the file.
    package func requestedNames(of info: FileInfo, stored: some Sequence<XMLElement.Name>) -> [XMLElement.Name] {
      if case .some(let names) = self { return names }
      let live = DAVProperties.liveNames(info)
      let common = live + stored.filter { !live.contains($0) }
      guard case .all(let others) = self else { return common }
      return common + others.filter { !common.contains($0) }
    }

    /// Whether stored properties must be read.
    var needsStored: Bool {
      switch self {
      case .all, .names: true
      case .some(let names): names.contains { $0.namespace != "DAV:" && $0 != DAVProperties.executable }
      }
    }
  }

  /// Defined by Apache, and supported by davfs2, gvfs and others.
  static let executable = XMLElement.Name("http://apache.org/dav/props/", "executable")

  private static let commonNames = [
    "resourcetype", "displayname", "creationdate", "getlastmodified", "getetag", "supportedlock", "lockdiscovery",
  ]
  private static let fileOnlyNames = ["getcontentlength", "getcontenttype"]

  static func liveNames(_ info: FileInfo) -> [XMLElement.Name] {
    (Self.commonNames + (info.type == .directory ? [] : Self.fileOnlyNames)).map(XMLElement.Name.dav)
      + (info.type == .directory ? [] : [Self.executable])
  }

  /// The value of a live property, as XML; nil if the file does not have it.
  static func value(_ name: XMLElement.Name, of path: WebPath, _ info: FileInfo, _ locks: [DAVLocks.Lock]) -> String? {
    let isDirectory = info.type == .directory
    if name == Self.executable { return isDirectory ? nil : info.mode.rawValue & 0o100 != 0 ? "T" : "F" }
    guard name.namespace == "DAV:" else { return nil }
    switch name.local {
    case "resourcetype": return isDirectory ? "<D:collection/>" : ""
    case "displayname": return XMLElement.escaped(path.name ?? "/")
    case "creationdate": return String(info.created.description.prefix(19)) + "Z"
    case "getlastmodified": return HTTPDate.text(info.modified)
    case "getetag": return XMLElement.escaped(info.entityTag)
    case "getcontentlength": return isDirectory ? nil : "\(info.size)"
    case "getcontenttype": return isDirectory ? nil : MediaType.forFileManagers(path.name ?? "")
    case "lockdiscovery": return locks.map(DAVSite.activeLockXML).joined()
    case "supportedlock":
      return ["exclusive", "shared"].map {
        "<D:lockentry><D:lockscope><D:\($0)/></D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>"
      }.joined()
    default: return nil
    }
  }

  /// The XML element of a live property. Its value must be XML already: it is not escaped here. The prefix `D` stands
  /// for `DAV:`.
  package static func element(_ name: XMLElement.Name, _ xmlValue: String) -> String {
    switch name.namespace {
    case "DAV:": "<D:\(name.local)>\(xmlValue)</D:\(name.local)>"
    // A prefix cannot stand for no namespace.
    case "": "<\(name.local)>\(xmlValue)</\(name.local)>"
    case let other:
      "<n:\(name.local) xmlns:n=\"\(XMLElement.escapedAttribute(other))\">\(xmlValue)</n:\(name.local)>"
    }
  }

  // MARK: Stored properties

  private static let attributePrefix = "user.webdav."
  private static let attributeNameByteCountMax = 255

  /// The extended attribute that stores a property; nil if the name is too long.
  package static func attribute(for name: XMLElement.Name) -> String? {
    let text = "\(Self.attributePrefix){\(name.namespace)}\(name.local)"
    return text.utf8.count <= Self.attributeNameByteCountMax ? text : nil
  }

  /// The element that an extended attribute stores; nil if it stores no property.
  ///
  /// Other programs may have written the attribute. The element must have the attribute's name, and must not grow much
  /// when it is written with all its namespaces.
  package static func storedElement(in attribute: String, value: [UInt8]) -> XMLElement? {
    guard let name = Self.name(of: attribute),
      let element = try? XMLReader.read(value, nameByteCountMax: 4 * value.count)
    else { return nil }
    return element.name == name ? element : nil
  }

  /// The property that an extended attribute stores; nil for other attributes.
  package static func name(of attribute: String) -> XMLElement.Name? {
    guard attribute.hasPrefix(Self.attributePrefix + "{"), let end = attribute.lastIndex(of: "}") else { return nil }
    let start = attribute.index(attribute.startIndex, offsetBy: Self.attributePrefix.count + 1)
    return XMLElement.Name(String(attribute[start..<end]), String(attribute[attribute.index(after: end)...]))
  }
}
