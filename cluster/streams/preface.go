package streams

import (
	"errors"
	"fmt"
	"io"
)

// A stream begins with a preface: one byte for the length of the service name, then the name. The
// server responds with one status byte that accepts or rejects the stream.
const (
	maxServiceNameLen = 64

	streamAccepted       = 'A'
	streamUnknownService = 'U'
	streamBusy           = 'B'
)

// validService reports whether name has 1 to 64 characters of a-z, 0-9, - and /.
func validService(name string) bool {
	if name == "" || len(name) > maxServiceNameLen {
		return false
	}
	for _, c := range []byte(name) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '/' {
			return false
		}
	}
	return true
}

func encodePreface(service string) []byte {
	return append([]byte{byte(len(service))}, service...)
}

func readPreface(r io.Reader) (string, error) {
	var buf [1 + maxServiceNameLen]byte
	if _, err := io.ReadFull(r, buf[:1]); err != nil {
		return "", fmt.Errorf("read a stream's service: %w", err)
	}
	n := int(buf[0])
	if n == 0 || n > maxServiceNameLen {
		return "", fmt.Errorf("read a stream's service: name of %d bytes", n)
	}
	name := buf[1 : 1+n]
	if _, err := io.ReadFull(r, name); err != nil {
		return "", fmt.Errorf("read a stream's service: %w", err)
	}
	if !validService(string(name)) {
		return "", errors.New("read a stream's service: bad name")
	}
	return string(name), nil
}
