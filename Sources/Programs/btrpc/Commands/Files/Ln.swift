// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc ln`
struct Ln: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "ln",
    abstract: "Create hard links and symbolic links.",
    discussion: """
      EXAMPLES:
        btrpc ln /data/report.pdf /home/ann/report.pdf
        btrpc ln -s ../data /home/ann/data

      A hard link must be in the same cluster as its file.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .shortAndLong, help: "Create a symbolic link, with the target exactly as given.")
  var symbolic = false

  @Flag(name: .shortAndLong, help: "Replace an existing file of that name.")
  var force = false

  @Flag(
    name: .customLong("accept-readers"),
    help: "Allow this even if the keys of the new directory give more users access to the file.")
  var acceptsMoreReaders = false

  @Argument(help: "The file that gets the new name, or the target of the symbolic link.")
  var target: String

  @Argument(
    help: "The new name, or a directory for it.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func validate() throws {
    if !self.symbolic, RemotePath(argument: self.target) == nil {
      throw ValidationError("The target of a hard link must begin with /. For a symbolic link, use -s.")
    }
  }

  func run(_ client: Client) async throws {
    var path = self.path
    if try await client.isDirectory(path, required: false) {
      // The target of a hard link may be a URI, with encoded names.
      let name = self.symbolic ? RemotePath.names(in: self.target).last : RemotePath(argument: self.target)?.name
      path = path.appending(name ?? "link")
    }
    let place = path
    let info = try await withErrorPath(place.text) {
      do {
        return try await self.make(place.text, client)
      } catch let error as BlocktreeError where [.notFound, .isDirectory].contains(error.reason) && !self.symbolic {
        guard let target = RemotePath(argument: self.target)?.text else { throw error }
        let file: FileInfo = try await withErrorPath(target) { try await client.stat(target, followsLink: false) }
        if file.type == .directory, error.reason == .isDirectory { throw PathFailure(path: target, error: error) }
        throw error
      } catch let error as BlocktreeError where error.reason == .alreadyExists && self.force {
        if !self.symbolic, let target = RemotePath(argument: self.target),
          target.pathInDomain.utf8.elementsEqual(place.pathInDomain.utf8)
        {
          throw CommandFailure(about: place, "this is the file itself; nothing was changed")
        }
        return try await client.makeAndRename(place) { try await self.make($0.text, client) }
      }
    }
    if self.options.json { try JSONOutput.print(FileJSON(path: path.text, info: info)) }
  }

  private func make(_ path: String, _ client: Client) async throws -> FileInfo {
    if self.symbolic { return try await client.makeSymbolicLink(path, to: self.target) }
    return try await client.makeLink(
      path, to: RemotePath(argument: self.target)?.text ?? self.target, acceptsReaders: self.acceptsMoreReaders)
  }
}
