package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/launchcheck"
	"github.com/spf13/cobra"
)

func (a *app) systemInstructionsCommand() *cobra.Command {
	var prompts, model, url string
	var keys []string
	test := &cobra.Command{
		Use:   "test --prompts FILE --model MODEL --key-file OLD --key-file NEW",
		Short: "Compare the responses to prompts under different instructions", Args: noArgs,
		Long: "Send each line of a file as a prompt with each of several API keys, and print the responses side by side.\n" +
			"To try a new version of Instructions, apply it to the test environment, then pass a test key and a prod key.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "prompts", "model", "key-file"); err != nil {
				return err
			}
			gateway, err := a.newInferenceClient(url)
			if err != nil {
				return err
			}
			text, err := os.ReadFile(prompts)
			if err != nil {
				return err
			}
			t := output.NewTable("prompt")
			secrets := make([]string, len(keys))
			all := []map[string]string{}
			for i, file := range keys {
				secret, err := os.ReadFile(file)
				if err != nil {
					return err
				}
				secrets[i] = strings.TrimSpace(string(secret))
				t.Columns = append(t.Columns, filepath.Base(file))
			}

			lines := strings.Split(strings.TrimSpace(string(text)), "\n")
			for n, prompt := range lines {
				a.showProgress(n+1, len(lines), fmt.Sprintf("prompt %d of %d", n+1, len(lines)))
				if prompt = strings.TrimSpace(prompt); prompt == "" {
					continue
				}
				row := []string{prompt}
				record := map[string]string{"prompt": prompt}
				for i, key := range secrets {
					response, err := completePrompt(cmd.Context(), gateway, key, model, prompt)
					if err != nil {
						return err
					}
					record[t.Columns[i+1]] = response
					row = append(row, output.Printable(strings.Join(strings.Fields(response), " ")))
				}
				t.Add(row...)
				all = append(all, record)
			}
			return a.print(t, all)
		},
	}
	f := test.Flags()
	f.StringVar(&prompts, "prompts", "", "file with one prompt per line (required)")
	f.StringVar(&model, "model", "", "model to send the prompts to (required)")
	f.StringArrayVar(&keys, "key-file", nil, "file with an API key; repeat for each column (required)")
	f.StringVar(&url, "url", "", "address of the inference API (default: $BULKHEAD_URL)")
	return newCommandGroup("instructions", "Inspect and test system prompts (Instructions)", test)
}

// completePrompt sends prompt as a chat completion. It returns the model's text or, if the request is
// rejected, a description of the error response.
func completePrompt(ctx context.Context, gateway *launchcheck.Gateway, key, model, prompt string) (string, error) {
	body, err := json.Marshal(map[string]any{"model": model, "messages": []map[string]string{{"role": "user", "content": prompt}}})
	if err != nil {
		return "", fmt.Errorf("encode prompt: %w", err)
	}
	resp, err := gateway.ChatCompletion(ctx, key, body, false)
	if err != nil {
		return "", err
	}
	var completion struct {
		Choices []struct{ Message struct{ Content string } }
	}
	if json.Unmarshal(resp.Body, &completion) == nil && len(completion.Choices) > 0 {
		return completion.Choices[0].Message.Content, nil
	}
	return resp.String(), nil
}
