// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

extension FilesystemServiceHandler {
  /// Appends to a file in one atomic step. A missing file is created with the data, so no caller finds it empty.
  ///
  /// - Parameter data: at most `writeByteCountMax` bytes.
  func append(
    _ data: ArraySlice<UInt8>, to path: FileReference, mode: Mode, unix: UnixAttributes?, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    var request: OperationContext = request
    // Other callers may create and remove the file meanwhile.
    return try await Retry.whileNil { () throws(FilesystemError) -> FileInfo? in
      do throws(FilesystemError) { return try await self.parts.writes.write(data, to: path, at: nil, request) } catch {
        guard case .notFound = error else { throw error }
      }
      do throws(FilesystemError) {
        return try await self.createFileForAppend(path, with: data, mode: mode, unix: unix, request)
      } catch {
        guard case .alreadyExists = error else { throw error }
        // A later attempt of this operation may have overtaken this one, and created the file.
        request.isFirstAttempt = false
        return nil
      }
    }
  }

  private func createFileForAppend(
    _ path: FileReference, with data: ArraySlice<UInt8>, mode: Mode, unix: UnixAttributes?, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    var upload = try await self.parts.uploads.beginUpload(path, mode: mode, unix: unix, mustBeNew: true, request)
    let repeated: RepeatedOperation = RepeatedOperation(request, at: path, in: self.filesystem)
    let isInTopDirectory: Bool = upload.fileID.generation != upload.parent.fileID.generation
    // An earlier attempt may have written to a file of the site that is gone now.
    if isInTopDirectory, request.mayBeApplied,
      let file = try await self.filesystem.results.find(request.identifiedOperation, in: upload.fileID.generation)
    {
      return try await repeated.describe(file)
    }
    do throws(FilesystemError) {
      try await upload.append(Array(data))
      let info: FileInfo = try await upload.finish(modified: nil)
      if isInTopDirectory { await repeated.copyResult(about: info.fileID, from: upload.parent.fileID.generation) }
      return info
    } catch {
      await upload.abandon()
      throw error
    }
  }
}
