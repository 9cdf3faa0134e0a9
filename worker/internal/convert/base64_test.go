package convert

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"
	"testing"
)

func TestBase64EncoderConvertsOnlyNumericVectors(t *testing.T) {
	var long []byte
	for range 2000 {
		long = binary.LittleEndian.AppendUint32(long, math.Float32bits(-0.25))
	}
	for in, want := range map[string]string{
		`{"data":[{"object":"embedding","index":0,"embedding": [ 0.5, -0.25,1e0 ]}],"usage":{}}`: `{"data":[{"object":"embedding","index":0,"embedding": "AAAAPwAAgL4AAIA/"}],"usage":{}}`,
		`{"embedding" :[1],"x":[1,2]}`:                                       `{"embedding" :"AACAPw==","x":[1,2]}`,
		`{"embedding":"AACAPw==","embedding":[[1]],"a":"\"embedding\":[1]"}`: `{"embedding":"AACAPw==","embedding":[[1]],"a":"\"embedding\":[1]"}`,
		`{"embedding":[` + strings.Repeat("-0.25,", 1999) + `-0.25]}`:        `{"embedding":"` + base64.StdEncoding.EncodeToString(long) + `"}`,
	} {
		for _, size := range []int{1, 7, len(in)} {
			var v Base64Encoder
			var got []byte
			for rest := in; rest != ""; rest = rest[min(size, len(rest)):] {
				got = append(got, v.Feed([]byte(rest[:min(size, len(rest))]))...)
			}
			if string(got) != want {
				t.Errorf("in chunks of %d: got %.200s, want %.200s", size, got, want)
			}
		}
	}
}
