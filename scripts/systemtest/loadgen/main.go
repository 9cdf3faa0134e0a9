// Command loadgen sends chat requests to a gateway on a loopback address and prints throughput,
// latency and optionally the gateway's CPU time per request as one JSON line (record.LoadResult).
//
// It runs a closed loop (-c), an open loop at a fixed rate (-rate) or a single burst (-burst). It
// writes prebuilt requests to raw connections, so that it uses little CPU time itself.
//
//	loadgen -url http://127.0.0.1:8080/v1/chat/completions -key KEY -model echo -c 16 -d 5s
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

// config holds the command-line flags; see parseFlags for their meaning.
type config struct {
	name, url, apiKey, model     string
	mockDirective                string
	promptText                   string
	promptBytes                  int
	maxTokens                    int
	stream, mixStreamingAndPlain bool

	connections       int
	totalRequests     int
	requestsPerSecond float64
	burst             bool
	duration          time.Duration
	timeout           time.Duration
	readDelay         time.Duration
	errorPause        time.Duration
	cancelFraction    float64

	pids                 []int
	finalCPUReadingDelay time.Duration
	outPath              string
}

func parseFlags() config {
	var c config
	flag.StringVar(&c.name, "name", "load", "name of the result")
	flag.StringVar(&c.url, "url", "", "full URL of the chat endpoint")
	flag.StringVar(&c.apiKey, "key", "", "API key")
	flag.StringVar(&c.model, "model", "mock", "model name")
	flag.StringVar(&c.mockDirective, "mock", "", "directive for mockprovider, such as \"l=50 c=100\"")
	flag.StringVar(&c.promptText, "text", "z", "text that is repeated to fill the prompt")
	flag.IntVar(&c.promptBytes, "prompt", 1024, "prompt size in bytes")
	flag.IntVar(&c.maxTokens, "max-tokens", 0, "max_tokens of each request (0 omits it)")
	flag.BoolVar(&c.stream, "stream", false, "request streaming responses")
	flag.BoolVar(&c.mixStreamingAndPlain, "mix", false, "request a streaming response in every second request")

	flag.IntVar(&c.connections, "c", 64, "number of connections in a closed loop")
	flag.IntVar(&c.totalRequests, "n", 0, "total number of requests (0 runs for the duration -d)")
	flag.Float64Var(&c.requestsPerSecond, "rate", 0, "requests per second in an open loop; latency counts from the scheduled start")
	flag.BoolVar(&c.burst, "burst", false, "start all -n requests at once")
	flag.DurationVar(&c.duration, "d", 5*time.Second, "duration of the run")
	flag.DurationVar(&c.timeout, "timeout", 30*time.Second, "timeout of each request")
	flag.DurationVar(&c.readDelay, "slow", 0, "delay before each read of a response body")
	flag.DurationVar(&c.errorPause, "pause", 0, "delay after an error before the connection's next request")
	flag.Float64Var(&c.cancelFraction, "cancel", 0, "fraction of requests to abort: a third before the response, the rest during it")

	flag.Func("pid", "comma-separated processes whose CPU time is measured, including descendants", func(list string) error {
		for field := range strings.SplitSeq(list, ",") {
			pid, err := strconv.Atoi(field)
			if err != nil {
				return err
			}
			c.pids = append(c.pids, pid)
		}
		return nil
	})
	flag.DurationVar(&c.finalCPUReadingDelay, "drain", 1500*time.Millisecond,
		"delay before the final CPU reading, so that deferred work counts")
	flag.StringVar(&c.outPath, "out", "", "file to which one JSON line per request is appended")
	flag.Parse()
	return c
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("loadgen: ")

	g, err := newGenerator(parseFlags())
	if err != nil {
		log.Fatal(err)
	}
	result, err := g.run()
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}
