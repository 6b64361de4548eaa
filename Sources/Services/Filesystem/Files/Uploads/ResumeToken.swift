// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Foundation
internal import Inodes
internal import NIOCore
internal import Sectors
internal import Trust

/// The state with which any filesystem service can continue an upload. Only the client stores it.
///
/// The inode's id and a tag are readable, so that an upload can be cancelled after its directory is gone. The rest is
/// sealed with a key derived from the directory's key. Other principals may have that key, so a token proves nothing
/// about the inode: check it with ``Claim/isForUpload(_:by:)``.
struct ResumeToken: Sendable {
  /// The credential that uploads.
  struct Uploader: Sendable {
    let caller: CallerIdentity
    let keyID: Digest32
  }

  /// The readable part.
  struct Claim: Equatable, Sendable {
    fileprivate static let byteCount: Int = OperationResults.fileByteCount + Digest32.byteCount

    let file: FileID
    fileprivate let bytes: [UInt8]

    /// The tag covers the random content id, because a restored cluster can give the inode number to another file.
    init(_ content: ContentPart, by uploader: Uploader) {
      self.file = content.fileID
      self.bytes =
        OperationResults.encode(self.file) + Digest32(sha256: content.stableContentID + uploader.keyID.bytes).bytes
    }

    init(token: Data) throws(FilesystemError) {
      self.bytes = Array(token.prefix(Self.byteCount))
      guard (Self.byteCount...ResumeToken.byteCountMax).contains(token.count),
        let file = OperationResults.decode(self.bytes.prefix(OperationResults.fileByteCount))
      else { throw .invalid(field: "resume_token") }
      self.file = file
    }

    /// Whether the record is the unfinished upload that this credential has begun.
    func isForUpload(_ record: InodeRecord, by uploader: Uploader) -> Bool {
      record.resumableUploadMark != nil && record.attributes.part.rules.owner == uploader.caller.path
        && self == Claim(record.content.part, by: uploader)
    }
  }

  /// Seals and opens the tokens of one credential, for one name, under the present key of the directory.
  struct Cipher: Sendable {
    private static let saltByteCount: Int = 32

    private let directoryKey: FileKey
    private let context: [UInt8]

    init(_ upload: Upload, by uploader: Uploader) throws(FilesystemError) {
      guard let key = upload.parent.key else { throw .noKey(upload.parent.fileID) }
      self.directoryKey = key
      self.context =
        Array("blocktree/resume-token/v1".utf8) + uploader.keyID.bytes + Array(upload.name.description.utf8)
    }

    func seal(_ token: ResumeToken) throws(FilesystemError) -> Data {
      var plain: ByteBuffer = ByteBuffer(bytes: token.key.bytes)
      plain.writeMultipleIntegers(token.key.epoch, token.incarnation, token.byteCount)
      token.checksum.writeState(to: &plain)
      let head: Data = Data(token.claim.bytes + SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) })
      guard let sealed = try? AES.GCM.seal(Array(plain.readableBytesView), using: self.key(for: head)).combined else {
        throw .sector(.internalFault("token"))
      }
      return head + sealed
    }

    func open(_ bytes: Data) throws(FilesystemError) -> ResumeToken {
      let claim: Claim = try Claim(token: bytes)
      let head: Data = bytes.prefix(Claim.byteCount + Self.saltByteCount)
      guard
        let opened = try? AES.GCM.open(.init(combined: Array(bytes.dropFirst(head.count))), using: self.key(for: head))
      else { throw .uploadGone }
      var plain: ByteBuffer = ByteBuffer(bytes: opened)
      guard let secret = plain.readBytes(length: FileKey.byteCount),
        let (epoch, incarnation, byteCount) = plain.readMultipleIntegers(as: (UInt32, UInt64, UInt64).self),
        let key = FileKey(bytes: secret, epoch: epoch), let checksum = ContentChecksum(state: &plain)
      else { throw .uploadGone }
      return ResumeToken(claim: claim, incarnation: incarnation, key: key, byteCount: byteCount, checksum: checksum)
    }

    /// Each token has its own key, from its claim and a random salt.
    private func key(for head: Data) -> SymmetricKey {
      HKDF<SHA256>.deriveKey(
        inputKeyMaterial: SymmetricKey(data: self.directoryKey.bytes), salt: head, info: self.context,
        outputByteCount: 32)
    }
  }

  private static let byteCountMax: Int = 8 << 10

  let claim: Claim
  /// Of the cluster that stores the pieces; 0 if it is unknown.
  let incarnation: UInt64
  var key: FileKey
  /// The position at which the client continues.
  var byteCount: UInt64 = 0
  /// Covers the content before that position.
  var checksum: ContentChecksum = ContentChecksum()
}
