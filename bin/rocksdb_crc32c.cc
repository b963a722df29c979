// RocksDB's CRC32C, with the CPU's instructions where it has them. RocksDB itself decides at compile time, which would
// either make every checksum slow or crash on a CPU without SSE 4.2, as some hypervisors present by default.
// bin/rocksdb.sh compiles util/crc32c.cc a second time, with those instructions, into the namespace crc32c_sse42.

#include "util/crc32c.h"

#define IsFastCrc32Supported IsFastCrc32Compiled
#include "util/crc32c.cc"
#undef IsFastCrc32Supported

namespace ROCKSDB_NAMESPACE::crc32c_sse42 {
uint32_t Extend(uint32_t crc, const char* data, size_t size);
}

namespace ROCKSDB_NAMESPACE::crc32c {

static bool UseHardware() {
  __builtin_cpu_init();
  if (!__builtin_cpu_supports("sse4.2") || !__builtin_cpu_supports("pclmul")) {
    return false;
  }
  ChosenExtend = crc32c_sse42::Extend;
  return true;
}

static const bool uses_hardware = UseHardware();

// For RocksDB's log.
std::string IsFastCrc32Supported() { return uses_hardware ? "Supported on x86" : IsFastCrc32Compiled(); }

}  // namespace ROCKSDB_NAMESPACE::crc32c
