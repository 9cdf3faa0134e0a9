package configs

import (
	"strconv"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Size is a number of bytes, written as "64KiB", "32MiB", "1GiB" or plain bytes.
type Size int64

// UnmarshalText parses a size; see manifest.ParseSize.
func (s *Size) UnmarshalText(b []byte) error {
	n, err := manifest.ParseSize(string(b))
	if err != nil {
		return err
	}
	*s = Size(n)
	return nil
}

// MarshalText implements encoding.TextMarshaler using String.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// String formats the size in the largest unit that represents it exactly, such as "32MiB".
func (s Size) String() string {
	for _, u := range []struct {
		bits int
		name string
	}{{40, "TiB"}, {30, "GiB"}, {20, "MiB"}, {10, "KiB"}} {
		if s != 0 && s&(1<<u.bits-1) == 0 {
			return strconv.FormatInt(int64(s)>>u.bits, 10) + u.name
		}
	}
	return strconv.FormatInt(int64(s), 10)
}
