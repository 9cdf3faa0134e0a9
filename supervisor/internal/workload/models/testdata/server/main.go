// Server is a model server for tests: it speaks OpenAI's API and has the faults that real
// ones have. It answers with the first line of the file in its weights.
//
//	server [-load TIME] [-lie] [-die] (SOCKET | PORT) [WEIGHTS]
//
// A prompt with the word "hang" is never answered, and nothing after it; one with "crash"
// ends the server, and one with "slow" takes a second.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

func main() {
	load := flag.Duration("load", 0, "time in which it answers 503, as llama.cpp does")
	lie := flag.Bool("lie", false, "it is healthy and completes nothing")
	die := flag.Bool("die", false, "it ends at once")
	flag.Parse()
	if *die {
		fmt.Println("no such weights")
		os.Exit(3)
	}
	network, address := "unix", flag.Arg(0)
	if _, err := strconv.Atoi(address); err == nil {
		network, address = "tcp", "127.0.0.1:"+address
	}
	l, err := net.Listen(network, address)
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	m := &model{text: firstLine(flag.Arg(1)), ready: time.Now().Add(*load)}
	m.hangs.Store(*lie)
	s := &http.Server{Handler: m}
	go s.Serve(l)
	fmt.Println("listening")
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	<-stop
	fmt.Println("asked to end")
}

func firstLine(dir string) string {
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(files) == 0 {
		return "no weights"
	}
	f, err := os.Open(files[0])
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	line, _ := bufio.NewReader(f).ReadString('\n')
	return strings.TrimSpace(line)
}

type model struct {
	text  string
	ready time.Time
	hangs atomic.Bool
}

func (m *model) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	var q struct{ Stream bool }
	json.Unmarshal(body, &q)
	said := func(word string) bool { return strings.Contains(string(body), word) }
	switch {
	case r.URL.Path == "/health":
		return
	case time.Now().Before(m.ready):
		http.Error(w, `{"error":{"message":"Loading model"}}`, http.StatusServiceUnavailable)
		return
	case m.hangs.Load() || said("hang"):
		m.hangs.Store(true)
		<-r.Context().Done()
		return
	case said("crash"):
		os.Exit(2)
	case said("slow"):
		time.Sleep(time.Second)
	}
	text, _ := json.Marshal(m.text)
	const usage = `"usage":{"prompt_tokens":3,"completion_tokens":2,"total_tokens":5}`
	switch {
	case r.URL.Path == "/v1/embeddings":
		fmt.Fprintf(w, `{"object":"list","data":[{"object":"embedding","index":0,"embedding":[0.5]}],%s}`, usage)
	case r.URL.Path == "/v1/completions":
		fmt.Fprintf(w, `{"id":"c","object":"text_completion","choices":[{"index":0,"text":%s,"finish_reason":"stop"}],%s}`, text, usage)
	case r.URL.Path == "/v1/chat/completions" && q.Stream:
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, "data: {\"id\":\"c\",\"object\":\"chat.completion.chunk\",\"choices\":[{\"index\":0,\"delta\":{\"role\":\"assistant\",\"content\":%s},\"finish_reason\":\"stop\"}]}\n\n", text)
		fmt.Fprintf(w, "data: {\"id\":\"c\",\"object\":\"chat.completion.chunk\",\"choices\":[],%s}\n\ndata: [DONE]\n\n", usage)
	case r.URL.Path == "/v1/chat/completions":
		fmt.Fprintf(w, `{"id":"c","object":"chat.completion","choices":[{"index":0,"message":{"role":"assistant","content":%s},"finish_reason":"stop"}],%s}`, text, usage)
	default:
		http.NotFound(w, r)
	}
}
