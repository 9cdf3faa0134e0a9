package testbed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
)

// FreePort returns an unused TCP port of 127.0.0.1, for programs whose address must be known
// before they start. The port is below Linux's ephemeral range (32768 and up), so the kernel does
// not assign it to another socket in the meantime.
func FreePort() (int, error) {
	for range 100 {
		port := 20_000 + rand.IntN(12_000)
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err == nil {
			return port, l.Close()
		}
	}
	return 0, errors.New("found no free port in 100 attempts")
}
