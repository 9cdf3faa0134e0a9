package archive

import (
	"io"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// WriteTable writes rows as a Parquet file.
func WriteTable(w io.Writer, rows func(yield func(*state.UsageRow) bool)) error {
	t := newParquetWriter(w)
	for r := range rows {
		if err := t.add(r); err != nil {
			return err
		}
	}
	return t.Close()
}

// ReadTable reads a file that WriteTable has written.
func ReadTable(file []byte, names []string, fn func(*state.UsageRow)) error {
	return readParquet(file, names, fn)
}
