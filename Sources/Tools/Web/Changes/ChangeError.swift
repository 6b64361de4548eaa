// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The refusals of ``FileChanges``. They have the domain's reasons, and so get the same statuses and sentences.
enum ChangeError {
  static let nameTaken: BlocktreeError = .init(
    code: .alreadyExists, reason: .alreadyExists, message: "The name is taken.")
  static let missing: BlocktreeError = .init(code: .notFound, reason: .notFound, message: "The file does not exist.")
  static let parentMissing: BlocktreeError = .init(
    code: .notFound, reason: .notFound, message: "The parent directory does not exist.")
  static let isDirectory: BlocktreeError = .init(
    code: .failedPrecondition, reason: .isDirectory, message: "This is a directory.")
  static let conditionFailed: BlocktreeError = .init(
    code: .failedPrecondition, reason: .fileChanged, message: "The file has changed.")
  static let hasNewFiles: BlocktreeError = .init(
    code: .failedPrecondition, reason: .fileChanged, message: "The folder is not empty.")
  static let isRoot: BlocktreeError = .init(code: .permissionDenied, message: "The root must stay where it is.")
  static let sameFile: BlocktreeError = .init(code: .permissionDenied, message: "Both names lead to the same file.")
  static let nested: BlocktreeError = .init(
    code: .failedPrecondition, reason: .loop, message: "One path lies within the other.")
  static let endsShare: BlocktreeError = .init(
    code: .failedPrecondition, reason: .shareRefused,
    message: "This was not replaced, as it is or contains a shared folder; put the files into it instead.")

  static func locked(by person: String?) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .locked, message: "The file is locked.",
      metadata: ["owner": person.map { "a program of \($0)" } ?? "a program"])
  }
}
