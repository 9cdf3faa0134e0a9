// Command transcript sends a streaming and a non-streaming request for each of two tenants through
// openai-go, and prints the responses with their usage and cost. It is the client of
// scripts/compat/realmodel/run.sh, and exits with status 1 if a request fails.
//
// It reads BASE_URL, REAL_KEY (a tenant with the real model "tiny") and ECHO_KEY (a tenant with the
// model "echo") from the environment.
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
)

func main() {
	free := flag.Bool("free", false, "only print a free port")
	flag.Parse()
	var err error
	if *free {
		err = printFreePort()
	} else {
		err = printTranscript()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "transcript:", err)
		os.Exit(1)
	}
}

func printFreePort() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	fmt.Println(port)
	return err
}

func printTranscript() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for _, caller := range []struct{ tenant, key, model, prompt string }{
		{"real", os.Getenv("REAL_KEY"), "tiny", "Once upon a time, there was a little ship"},
		{"globex", os.Getenv("ECHO_KEY"), "echo", "Once upon a time, there was a little ship"},
	} {
		client := openai.NewClient(option.WithBaseURL(os.Getenv("BASE_URL")), option.WithAPIKey(caller.key), option.WithMaxRetries(0))
		params := openai.ChatCompletionNewParams{
			Model:     caller.model,
			Messages:  []openai.ChatCompletionMessageParamUnion{openai.UserMessage(caller.prompt)},
			MaxTokens: openai.Int(48),
		}
		if err := printCompletion(ctx, client, caller.tenant, params); err != nil {
			return fmt.Errorf("%s, plain: %w", caller.tenant, err)
		}
		if err := printStream(ctx, client, caller.tenant, params); err != nil {
			return fmt.Errorf("%s, streamed: %w", caller.tenant, err)
		}
	}
	return nil
}

func printCompletion(ctx context.Context, client openai.Client, tenant string, params openai.ChatCompletionNewParams) error {
	var resp *http.Response
	began := time.Now()
	c, err := client.Chat.Completions.New(ctx, params, option.WithResponseInto(&resp))
	if err != nil {
		return err
	}
	fmt.Printf("\n== %s, model %s, plain\n", tenant, params.Model)
	printHeaders(resp)
	fmt.Printf("content: %s\nfinish_reason: %s, usage: %d in, %d out; %d ms\n", strings.TrimSpace(c.Choices[0].Message.Content),
		c.Choices[0].FinishReason, c.Usage.PromptTokens, c.Usage.CompletionTokens, time.Since(began).Milliseconds())
	return nil
}

func printStream(ctx context.Context, client openai.Client, tenant string, params openai.ChatCompletionNewParams) error {
	params.StreamOptions = openai.ChatCompletionStreamOptionsParam{IncludeUsage: openai.Bool(true)}
	var resp *http.Response
	began := time.Now()
	stream := client.Chat.Completions.NewStreaming(ctx, params, option.WithResponseInto(&resp))
	defer stream.Close()
	var text strings.Builder
	var first time.Duration
	var chunks, in, out int64
	for stream.Next() {
		c := stream.Current()
		chunks++
		in, out = in+c.Usage.PromptTokens, out+c.Usage.CompletionTokens
		if len(c.Choices) > 0 && c.Choices[0].Delta.Content != "" {
			if first == 0 {
				first = time.Since(began)
			}
			text.WriteString(c.Choices[0].Delta.Content)
		}
	}
	if err := stream.Err(); err != nil {
		return err
	}
	fmt.Printf("\n== %s, model %s, streamed\n", tenant, params.Model)
	printHeaders(resp)
	fmt.Printf("content: %s\n%d chunks, usage: %d in, %d out; first text after %d ms, all after %d ms\n", strings.TrimSpace(text.String()),
		chunks, in, out, first.Milliseconds(), time.Since(began).Milliseconds())
	return nil
}

func printHeaders(r *http.Response) {
	fmt.Println(r.Status)
	for _, name := range []string{
		"X-Request-Id", "X-Bulkhead-Route", "X-Bulkhead-Attempts", "X-Bulkhead-Cost", "X-Ratelimit-Remaining-Tokens",
	} {
		if v := r.Header.Get(name); v != "" {
			fmt.Printf("%s: %s\n", strings.ToLower(name), v)
		}
	}
}
