// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

/// Runs all well-behaved clients with one node.
@Suite("Clients in other languages", .needsMake, .serialized, .scene(withShare: true), .timeLimit(.minutes(15)), .timed)
struct OtherLanguageTests {}

extension OtherLanguageTests {
  @Suite("Python with grpcio", .needs("python"))
  struct PythonTests {
    static let permittedChecks = [
      "is_known_by_its_own_credential", "describes_what_is_there", "makes_and_lists_directories",
      "writes_and_reads_3_mib", "changes_files_in_place", "renames_and_links", "sets_attributes",
      "performs_100_operations_over_one_stream", "repeats_an_operation_safely", "learns_why_a_call_failed",
      "asks_for_the_health", "calls_with_the_schema_of_the_process", "sends_40_streams_with_gzip",
    ]

    @Test("a Python client can do what its credential permits", arguments: permittedChecks)
    func permitted(check: String) async throws {
      try await Scene.current.check("client.py", check)
    }

    static let refusedChecks = [
      "the_private_file_of_another", "to_learn_what_a_closed_directory_holds", "to_remove_a_tree_by_its_number",
      "to_read_below_a_closed_directory_by_number", "to_change_a_directory_of_another",
      "anonymous_callers_to_write", "anonymous_callers_in_the_sector_service", "a_forged_identity_header",
      "the_session_of_another", "to_admit_principals_without_an_authority",
    ]

    @Test("a Python client is refused what it may not do", arguments: refusedChecks)
    func refused(check: String) async throws {
      try await Scene.current.check("refusals.py", check)
    }

    @Test("this suite runs all checks of the scripts")
    func complete() async throws {
      #expect(try await Scene.current.checks("client.py") == Self.permittedChecks)
      #expect(try await Scene.current.checks("refusals.py") == Self.refusedChecks)
    }
  }

  @Suite("The Python package", .needs("python"))
  struct PythonPackageTests {
    static let checks = [
      "writes_and_reads_what_streams_deliver", "reads_any_part_of_a_file", "stores_nothing_of_a_source_that_fails",
      "raises_typed_errors", "hosts_a_service_that_others_call", "watches_a_directory",
      "continues_a_watch_that_a_busy_process_has_ended", "cancels_an_operation_whose_retry_was_refused",
      "drops_all_sessions_when_one_is_lost", "waits_for_a_process_beside_a_storage_only_one",
      "makes_stubs_that_number_operations", "tells_why_it_cannot_connect",
      "names_the_file_of_a_profile_that_is_damaged", "lets_a_program_exit_while_grpc_handles_an_event",
    ]

    @Test("the package does what its documentation says", arguments: checks)
    func package(check: String) async throws {
      try await Scene.current.check("package.py", check)
    }

    @Test("this suite runs all checks of the script")
    func complete() async throws {
      #expect(try await Scene.current.checks("package.py") == Self.checks)
    }

    @Test("the package works with forks, file objects and fsspec", arguments: Quick.sample(1, of: Workplace.allCases))
    func ecosystem(top: Workplace) async throws {
      let scene = try top.scene
      var environment = scene.pythonEnvironment
      environment["BLOCKTREE_PROFILE"] = try top.profile
      environment["TEST_FOLDER"] = "\(top)"
      // A member may not host services in the root directory.
      let choice =
        top == .root
        ? "" : usually("test_fsspec or test_moves or test_locks", soak: "not (test_forks or test_services)")
      let options = ["--quiet", "--tb=short", "-p", "no:cacheprovider", "--basetemp=\(scene.directory)/pytest"]
      let end = try await Program.run(
        Installed.python, ["-m", "pytest", "\(Installed.clients)/python/ecosystem", "-k", choice] + options,
        environment: environment)
      #expect(end.status == 0, "\(end.output)\(end.errors)")
    }

    @Test("the package has the version and the licence of the programs")
    func version() async throws {
      let question = """
        import blocktree, importlib.metadata, sys
        wheel = importlib.metadata.distribution("blocktree")
        print(wheel.version, blocktree.__version__, wheel.read_text("licenses/LICENSE") == open(sys.argv[1]).read())
        """
      let licence = Installed.path("LICENSE")
      let end = try await Program.succeed(Installed.python, ["-c", question, licence])
      #expect(end.lines == ["\(Release.version) \(Release.version) True"])
    }
  }
}
