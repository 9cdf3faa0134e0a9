package testbed

import "testing"

func TestParseRequestLogDecodesJSONLines(t *testing.T) {
	records, err := parseRequestLog(`{"request_id":"req_a","attempts":2,"outcome":"served","input_tokens":3,"epoch":9}` + "\n")
	want := LogRecord{RequestID: "req_a", Attempts: 2, Outcome: "served", InputTokens: 3, Epoch: 9}
	if err != nil || len(records) != 1 || records[0] != want {
		t.Errorf("got %+v, %v", records, err)
	}
	if _, err := parseRequestLog("bulkhead: error\n"); err == nil {
		t.Error("a line that is not JSON was accepted")
	}
}
