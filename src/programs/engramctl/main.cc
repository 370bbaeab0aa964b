// engramctl: command line client of an Engram or etcd cluster. Started under the name etcdctl it
// answers as that.
#include <string>
#include <string_view>
#include <vector>

#include "base/bus_error.h"
#include "base/large_buffers.h"
#include "base/progress.h"
#include "base/standard_streams.h"
#include "build_info/build_info.h"
#include "client/renewal.h"
#include "commands.h"

int main(int argc, char** argv) {
  if (!base::OpenStandardStreams()) return 1;
  if (build_info::PrintVersionIfRequested("engramctl", argc, argv)) return 0;
  base::ExitOnBusError();
  base::ShowProgressOnTerminal();
  base::ReuseLargeBuffers();
  client::FollowRenewedCertificates();  // watch, lock and make-mirror outlive certificates
  std::string_view program = argc > 0 ? argv[0] : "engramctl";
  program = program.substr(program.rfind('/') + 1);
  const std::vector<std::string> arguments(argv + (argc > 0 ? 1 : 0), argv + argc);
  return engramctl::RunCommandLine(engramctl::RootCommand(program), program, arguments);
}
