package accounting

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/http"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// intent is the amount of tokens and cost that an upstream attempt has reserved against the limits. It is written
// to the journal before the attempt, in a KindIntent or KindExtend record, whose data has this layout:
//
//	+---------+-----------------+-----------------+-----------------+-------------------+
//	| version | reservation     | tokens held     | cost held       | canonical receipt |
//	| 1 byte  | uvarint         | uvarint         | uvarint         |                   |
//	+---------+-----------------+-----------------+-----------------+-------------------+
//
// The receipt is recorded if the attempt's outcome remains unknown. Its UpperBound is the reserved cost.
// Its Status is statusAttemptAwaitsReplication if the attempt could start only after the record was replicated.
type intent struct {
	reservationID uint64 // limits.Reservation.ID
	tokens        int64
	cost          bulkhead.Money
}

const (
	intentVersion = 1
	// statusAttemptAwaitsReplication is the status in the journal record that announces an upstream attempt, if the
	// attempt may start only after that record is replicated. If a failover loses such a record, nothing was sent to
	// the provider.
	statusAttemptAwaitsReplication = http.StatusServiceUnavailable
)

var errMalformedIntent = errors.New("malformed intent record")

func appendIntent(dst []byte, in intent, fallback *receipt.Receipt) []byte {
	dst = append(dst, intentVersion)
	dst = binary.AppendUvarint(dst, in.reservationID)
	dst = binary.AppendUvarint(dst, uint64(in.tokens))
	dst = binary.AppendUvarint(dst, uint64(in.cost))
	return fallback.AppendJSON(dst)
}

// parseIntent decodes the output of appendIntent.
func parseIntent(b []byte) (intent, receipt.Receipt, error) {
	var in intent
	if len(b) == 0 || b[0] != intentVersion {
		return in, receipt.Receipt{}, errMalformedIntent
	}
	b = b[1:]
	var fields [3]uint64
	for i := range fields {
		v, n := binary.Uvarint(b)
		if n <= 0 || v > math.MaxInt64 {
			return in, receipt.Receipt{}, errMalformedIntent
		}
		fields[i], b = v, b[n:]
	}
	in = intent{fields[0], int64(fields[1]), bulkhead.Money(fields[2])}
	fallback, err := receipt.Parse(b)
	if err != nil {
		return in, fallback, fmt.Errorf("%w: %w", errMalformedIntent, err)
	}
	return in, fallback, nil
}
