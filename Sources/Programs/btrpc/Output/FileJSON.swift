// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient

/// A file in JSON.
package struct FileJSON: Encodable {
  struct Access: Encodable {
    var path: String
    var isGroup: Bool
    var permission: UInt8
  }

  var path: String?
  var name: String?
  var id: String
  var type: String
  var size: UInt64?
  var version: UInt64?
  var contentToken: String?
  var links: UInt32?
  var mode: String?
  var owner: String?
  var group: String?
  var access: [Access]?
  var modified: String?
  var changed: String?
  var accessed: String?
  var created: String?
  var storedBytes: UInt64?
  var target: String?
  /// Whether the stored data is damaged: true or nil.
  var isDamaged: Bool?
  /// Whether the details could not be read for another reason: true or nil.
  var isUnavailable: Bool?
  /// Whether the caller may not see the details: true or nil.
  var isWithheld: Bool?
  var generation: UInt64?
  /// The generation of the cluster that serves the directory, if it has its own.
  var servedByGeneration: UInt64?
  /// Whether the details may be old: true or nil.
  var isStale: Bool?
  /// The epoch of the key that seals new sectors.
  var keyEpoch: UInt32?
  /// The principals that have a readcap; nil if there are none.
  var readcaps: [String]?
  /// Whether the directory is cut off: true or nil.
  var isCutOff: Bool?
  /// Whether this is a held file: true or nil.
  var isHeld: Bool?
  /// How long removed files are kept, in seconds; 0 if they are not kept. Nil without a setting of the directory's own.
  var trashSeconds: UInt32?
  /// Nil unless this very directory is shared.
  var share: ShareJSON?

  package init(path: String? = nil, name: String? = nil, info: FileInfo, target: String? = nil) {
    self.path = path
    self.name = name
    self.id = info.id.description
    self.type = info.type.description
    self.size = info.size
    self.version = info.version
    self.contentToken = info.contentToken
    self.links = info.linkCount
    self.mode = info.mode.description
    self.owner = info.owner
    self.group = info.group
    self.access = info.access.map { Access(path: $0.path, isGroup: $0.isGroup, permission: $0.permission) }
    self.modified = info.modified.description
    self.changed = info.changed.description
    self.accessed = info.accessed.description
    self.created = info.created.description
    self.storedBytes = info.storedByteCount
    self.generation = info.id.generation
    self.servedByGeneration = info.servedByGeneration
    self.isStale = info.isStale ? true : nil
    self.keyEpoch = info.keyEpoch
    self.readcaps = info.readcaps.isEmpty ? nil : info.readcaps
    self.isCutOff = info.isCutOff ? true : nil
    self.isHeld = info.isHeld ? true : nil
    if case .kept(let seconds) = info.trash { self.trashSeconds = seconds }
    self.share = info.share.map(ShareJSON.init)
    self.target = target
  }

  /// An entry of a directory. Without the file's details, only name, id, type and the reason are set.
  init(path: String? = nil, entry: DirectoryEntry, target: String? = nil) {
    if let info = entry.info {
      self.init(path: path, name: entry.name, info: info, target: target)
    } else {
      self.init(path: path, name: entry.name, id: entry.id.description, type: entry.type.description)
      self.isDamaged = entry.isDamaged ? true : nil
      self.isUnavailable = entry.listedInfo == .unavailable ? true : nil
      self.isWithheld = entry.listedInfo == .withheld ? true : nil
    }
  }

  private init(path: String?, name: String?, id: String, type: String) {
    self.path = path
    self.name = name
    self.id = id
    self.type = type
  }
}

extension FileInfo {
  /// The output of `btrpc stat`.
  ///
  /// - Parameter target: the target of a symbolic link.
  func lines(_ path: String, _ target: String?) -> [String] {
    var rows = [
      ["path:", Terminal.escaped(path) + (target.map { " -> \(Terminal.escaped($0))" } ?? "")],
      ["type:", self.type.description + (self.isHeld ? ", held" : "")],
      ["size:", Format.exactSize(self.size)],
      ["stored:", Format.exactSize(self.storedByteCount)],
      ["id:", "\(self.id), version \(self.version)"],
      [
        "generation:",
        "\(self.id.generation)" + (self.servedByGeneration.map { ", served by generation \($0)" } ?? ""),
      ],
      ["links:", "\(self.linkCount)"],
      ["mode:", "\(self.mode) \(Format.mode(self.mode, self.type))"],
      ["owner:", self.owner],
      ["group:", self.group],
    ]
    if let share { rows.append(["share:", Terminal.escaped(ShareJSON(share).text)]) }
    for entry in self.access {
      let bits = Format.mode(FileMode(rawValue: UInt16(entry.permission)), .file).suffix(3)
      rows.append(["access:", "\(bits) \(entry.isGroup ? "group" : "user") \(entry.path)"])
    }
    if let epoch = self.keyEpoch {
      rows.append(["key:", "epoch \(epoch)" + (self.isCutOff ? ", cut off: in no directory" : "")])
    }
    for principal in self.readcaps { rows.append(["readcap:", Terminal.escaped(principal)]) }
    if case .kept(let seconds) = self.trash {
      rows.append(["trash:", seconds == 0 ? "off" : "removed files are kept for \(TrashText.retention(seconds))"])
    }
    for (name, time) in [
      ("modified:", self.modified), ("changed:", self.changed), ("accessed:", self.accessed),
      ("created:", self.created),
    ] { rows.append([name, Format.time(time, seconds: true)]) }
    return Format.table(rows)
  }
}
