// Command calls makes CALLS sequential chat calls with openai-go and its default retries, and prints
// the duration and the outcome of each as JSON, as ../../calls.mjs does for the npm package.
// `systemtest failing-providers` runs it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
)

// requestTimeout equals the timeout in calls.mjs.
const requestTimeout = 4 * time.Second

// callResult is the result of one chat call, including its retries.
type callResult struct {
	Seconds float64 `json:"seconds"`
	Outcome string  `json:"outcome"` // "ok", "timeout", "invalid" or "error <status>"
}

func main() {
	count, err := strconv.Atoi(os.Getenv("CALLS"))
	if err != nil {
		log.Fatalf("parse CALLS: %v", err)
	}
	client := openai.NewClient(
		option.WithBaseURL(os.Getenv("BASE_URL")),
		option.WithAPIKey(os.Getenv("KEY")),
		option.WithRequestTimeout(requestTimeout),
	)
	params := openai.ChatCompletionNewParams{
		Model:    os.Getenv("MODEL"),
		Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("hello")},
	}

	var results []callResult
	for range count {
		start := time.Now()
		completion, err := client.Chat.Completions.New(context.Background(), params)
		results = append(results, callResult{time.Since(start).Seconds(), classifyOutcome(completion, err)})
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatalf("print the results: %v", err)
	}
}

func classifyOutcome(completion *openai.ChatCompletion, err error) string {
	var apiErr *openai.Error
	switch {
	case errors.As(err, &apiErr):
		return fmt.Sprintf("error %d", apiErr.StatusCode)
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case err != nil || len(completion.Choices) != 1 || completion.Choices[0].Message.Content == "":
		return "invalid"
	}
	return "ok"
}
