# SPDX-License-Identifier: Apache-2.0
# once.rb unix:SOCKET DIRECTORY COUNT: creates and appends without retries, and prints each finished number.
require "blocktree/v1/filesystem_services_pb"

address, directory, count = ARGV
files = Blocktree::V1::FilesystemService::Stub.new(address, :this_channel_is_insecure)
write = lambda do |name, mode, data|
  header = { path: "#{directory}/#{name}", write_mode: mode }
  files.write([Blocktree::V1::WriteRequest.new(header: header, data: data)])
end

$stdout.sync = true
Thread.abort_on_exception = true
# With several calls under way, a kill is likely to lose the answer to a change that was made.
(0...count.to_i).group_by { |number| number % 8 }.values.map do |numbers|
  Thread.new do
    numbers.each do |number|
      write.call(number, :WRITE_MODE_CREATE, "")
      write.call("log", :WRITE_MODE_APPEND, "#{number}\n")
      print "#{number}\n"
    end
  end
end.each(&:join)
