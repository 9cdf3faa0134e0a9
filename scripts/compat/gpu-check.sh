#!/usr/bin/env bash
# Checks the behavior of a real NVIDIA GPU and driver, which the simulated driver cannot cover. It
# changes neither the MIG mode nor any instance. Needs root, and bin/bulkhead-gpu or Go.
#
#   scripts/compat/gpu-check.sh [DIR]     # DIR (default: gpu-check) receives the inventory
#
# The exit status is 0 if every check passes, and 1 if one fails or there is no GPU.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
out=${1:-gpu-check}
agent=bin/bulkhead-gpu
[ -x "$agent" ] || make gpu || exit 1

# Without a working GPU and driver, there is nothing to check.
if ! why=$(timeout 60 "$agent" 2>&1 >/dev/null); then
  echo "gpu-check: nothing was checked: ${why:-$agent does not respond}" >&2
  exit 1
fi
mkdir -p "$out"
bad=0
# report STATUS DESCRIPTION prints the result of one check.
report() {
  if [ "$1" = 0 ]; then echo "ok    $2"; else echo "FAIL  $2"; bad=1; fi
}
modes() { nvidia-smi --query-gpu=uuid,mig.mode.current,mig.mode.pending --format=csv,noheader 2>&1; nvidia-smi -L 2>&1; }

before=$(modes)
timeout 60 "$agent" >"$out/inventory.json" 2>"$out/missing.txt"
report $? "inventory in $out/inventory.json; functions missing from the driver: $(wc -l <"$out/missing.txt") lines in missing.txt"

# The agent must also work as an ordinary user, and without writable executable memory.
timeout 60 setpriv --reuid 65534 --regid 65534 --clear-groups --no-new-privs "$agent" >"$out/nobody.json" 2>"$out/nobody.txt"
report $? "inventory as nobody; differences: $(diff "$out/inventory.json" "$out/nobody.json" | grep -c '^[<>]') lines"
if command -v python3 >/dev/null; then
  timeout 60 python3 -c 'import ctypes, os, sys
if ctypes.CDLL(None).prctl(65, 1, 0, 0, 0): sys.exit("this kernel has no PR_SET_MDWE")
os.execv(sys.argv[1], sys.argv[1:])' "$agent" >/dev/null 2>"$out/mdwe.txt"
  report $? "inventory with PR_SET_MDWE: $(head -c 200 "$out/mdwe.txt")"
fi

failed=0
began=$(date +%s%N)
for _ in $(seq 100); do timeout 60 "$agent" >/dev/null 2>&1 || failed=$((failed + 1)); done
report "$failed" "100 agents one after the other, $((($(date +%s%N) - began) / 100000000)) ms each, $failed failed"

# NVML must still respond after a process with allocated GPU memory has been killed.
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
  read -r -t 60 output <&"${COPROC[0]}"
  [ "${output:-}" = ready ]
  report $? "cuInit and 1 MiB on the first GPU: $(head -c 200 "$out/cuda.txt")"
  kill -9 "$pid" 2>/dev/null
  timeout 60 "$agent" >/dev/null 2>&1
  report $? "inventory after that process was killed"
fi

[ "$before" = "$(modes)" ]
report $? "MIG modes and instances are as before"
exit "$bad"
