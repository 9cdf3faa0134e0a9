// Command server is a fake model server for tests. It implements OpenAI's API and can simulate the
// failures of real servers. Its completion is the first line of the file in its weights.
//
//	server [-load TIME] [-lie] [-die] (SOCKET | PORT) [WEIGHTS]
//
// A prompt with the word "hang" makes the server stop responding, "crash" makes it exit, and
// "slow" delays the response by a second.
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
	load := flag.Duration("load", 0, "respond with 503 for this long after starting, as llama.cpp does")
	lie := flag.Bool("lie", false, "pass health checks but never complete a request")
	die := flag.Bool("die", false, "exit immediately")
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
	mentions := func(word string) bool { return strings.Contains(string(body), word) }
	switch {
	case r.URL.Path == "/health":
		return
	case time.Now().Before(m.ready):
		http.Error(w, `{"error":{"message":"Loading model"}}`, http.StatusServiceUnavailable)
		return
	case m.hangs.Load() || mentions("hang"):
		m.hangs.Store(true)
		<-r.Context().Done()
		return
	case mentions("crash"):
		os.Exit(2)
	case mentions("slow"):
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
		const chunk = `data: {"id":"c","object":"chat.completion.chunk",`
		fmt.Fprintf(w, chunk+`"choices":[{"index":0,"delta":{"role":"assistant","content":%s},"finish_reason":"stop"}]}`+"\n\n", text)
		fmt.Fprintf(w, chunk+`"choices":[],%s}`+"\n\ndata: [DONE]\n\n", usage)
	case r.URL.Path == "/v1/chat/completions":
		const choices = `"choices":[{"index":0,"message":{"role":"assistant","content":%s},"finish_reason":"stop"}]`
		fmt.Fprintf(w, `{"id":"c","object":"chat.completion",`+choices+`,%s}`, text, usage)
	default:
		http.NotFound(w, r)
	}
}
