#!/bin/sh
# The README's first commands, in order, in the checkout that is the current
# folder; ends with the status of the first one that fails.
set -eu
make run >node.out 2>&1 &
until grep -q curl node.out; do
	kill -0 $! || { cat node.out; exit 1; }
	sleep 0.2
done
cat node.out
. ./.bulkhead/dev.env

# ask [BODY] sends the printed curl line, which has to be answered by 200.
ask() {
	sh -c "$(grep curl node.out | sed "s/curl -s/curl -sSf/; s/\"model\":\"echo\"/&$1/")"
	echo
}
ask ''
ask ',"stream":true'
until bin/bulkhead usage --by tenant,model -o csv | grep -q '^acme,echo,2,'; do sleep 0.2; done
test "$(bin/bulkhead logs --tenant acme -o json | wc -l)" = 2
bin/bulkhead doctor || true # says which layers are missing here

# A story of the tests, run as make test does: they build programs and start nodes.
CGO_ENABLED=0 GOFLAGS='-buildvcs=false -trimpath' go test -short -run 'TestCLIScenarios/dev' ./supervisor/e2e
pkill -INT -x bulkhead
wait
