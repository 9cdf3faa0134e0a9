#!/usr/bin/env bash
# Tries a machine with an NVIDIA card: what no simulated driver can show. It changes
# no card: neither MIG mode nor an instance. Needs root, and bin/bulkhead-gpu or Go.
#
#   scripts/compat/gpu-check.sh [FOLDER]     # FOLDER (gpu-check) gets the inventory, to be kept as a fixture
#
# Exit status: 0 all as expected, 1 something not, or no card here.
set -uo pipefail
cd "$(dirname "$0")/../.."
out=${1:-gpu-check}
agent=bin/bulkhead-gpu
[ -x "$agent" ] || make gpu || exit 1

# The first look decides whether there is anything to check.
if ! why=$(timeout 60 "$agent" 2>&1 >/dev/null); then
  echo "gpu-check: nothing was checked: ${why:-$agent does not answer}" >&2
  exit 1
fi
mkdir -p "$out"
bad=0
verdict() { # STATUS WHAT
  if [ "$1" = 0 ]; then echo "ok    $2"; else echo "FAIL  $2"; bad=1; fi
}
modes() { nvidia-smi --query-gpu=uuid,mig.mode.current,mig.mode.pending --format=csv,noheader 2>&1; nvidia-smi -L 2>&1; }

before=$(modes)
timeout 60 "$agent" >"$out/inventory.json" 2>"$out/missing.txt"
verdict $? "inventory in $out/inventory.json; functions that the driver lacks: $(wc -l <"$out/missing.txt") lines in missing.txt"

# With fewer rights: an ordinary user, and no memory that is writable and executable.
timeout 60 setpriv --reuid 65534 --regid 65534 --clear-groups --no-new-privs "$agent" >"$out/nobody.json" 2>"$out/nobody.txt"
verdict $? "inventory as nobody; differences: $(diff "$out/inventory.json" "$out/nobody.json" | grep -c '^[<>]') lines"
if command -v python3 >/dev/null; then
  timeout 60 python3 -c 'import ctypes, os, sys
if ctypes.CDLL(None).prctl(65, 1, 0, 0, 0): sys.exit("this kernel has no PR_SET_MDWE")
os.execv(sys.argv[1], sys.argv[1:])' "$agent" >/dev/null 2>"$out/mdwe.txt"
  verdict $? "inventory with PR_SET_MDWE: $(head -c 200 "$out/mdwe.txt")"
fi

failed=0
began=$(date +%s%N)
for _ in $(seq 100); do timeout 60 "$agent" >/dev/null 2>&1 || failed=$((failed + 1)); done
verdict "$failed" "100 agents one after the other, $((($(date +%s%N) - began) / 100000000)) ms each, $failed failed"

# NVML must answer after a process with memory on the card was killed.
cuda='import ctypes, signal
c = ctypes.CDLL("libcuda.so.1")
def call(name, *args):
    r = getattr(c, name)(*args)
    if r: raise SystemExit(f"{name}: CUDA error {r}")
device, context, memory = ctypes.c_int(), ctypes.c_void_p(), ctypes.c_uint64()
call("cuInit", 0)
call("cuDeviceGet", ctypes.byref(device), 0)
call("cuCtxCreate_v2", ctypes.byref(context), 0, device)
call("cuMemAlloc_v2", ctypes.byref(memory), ctypes.c_size_t(1 << 20))
print("ready", flush=True)
signal.pause()'
if command -v python3 >/dev/null; then
  coproc python3 -c "$cuda" 2>"$out/cuda.txt"
  pid=$COPROC_PID
  read -r -t 60 said <&"${COPROC[0]}"
  [ "${said:-}" = ready ]
  verdict $? "cuInit and 1 MiB on the first card: $(head -c 200 "$out/cuda.txt")"
  kill -9 "$pid" 2>/dev/null
  timeout 60 "$agent" >/dev/null 2>&1
  verdict $? "inventory after that process was killed"
fi

[ "$before" = "$(modes)" ]
verdict $? "MIG modes and instances are as before"
exit "$bad"
