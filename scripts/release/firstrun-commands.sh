#!/bin/sh
# Runs the README's first commands in the current directory, and stops at the first failure.
set -eu
make run ARGS=--ignore-provider-keys >node.out 2>&1 &
until grep -q curl node.out; do
	kill -0 $! || { cat node.out; exit 1; }
	sleep 0.2
done
cat node.out
# shellcheck source=/dev/null
. ./.bulkhead/dev.env

# send_chat FIELDS runs the printed curl command with additional JSON fields, and requires status 200.
send_chat() {
	sh -c "$(grep curl node.out | sed "s/curl -s/curl -sSf/; s/\"model\":\"echo\"/&$1/")"
	echo
}
send_chat ''
send_chat ',"stream":true'
until bin/bulkhead usage --by tenant,model -o csv | grep -q '^acme,echo,2,'; do sleep 0.2; done
test "$(bin/bulkhead logs --tenant acme -o json | wc -l)" = 2
bin/bulkhead doctor || true # It reports the sandbox layers that a container does not allow.

# Run one end-to-end test as `make test` does, which builds programs and starts a node.
CGO_ENABLED=0 GOFLAGS='-buildvcs=false -trimpath -gcflags=all=-dwarf=false' go test -short -run 'TestCLIScenarios/dev' ./supervisor/e2e
pkill -INT -x bulkhead
wait
