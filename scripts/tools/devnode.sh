# shellcheck shell=bash
# Functions for scripts that run `bulkhead dev` in the background.

# load_dev_env DATA_DIR exports the variables that `bulkhead dev` wrote to dev.env.
load_dev_env() {
  set -a
  # shellcheck source=/dev/null
  . "$1/dev.env"
  set +a
}

# stop_process PID stops a background process and waits for it. PID may be empty or already gone.
stop_process() {
  if [ -n "$1" ] && kill "$1" 2>/dev/null; then
    wait "$1" || true
  fi
}
