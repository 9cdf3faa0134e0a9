package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) instructionsCommand() *cobra.Command {
	var prompts, model, url string
	var keys []string
	test := &cobra.Command{
		Use: "test --prompts FILE --model MODEL --key-file OLD --key-file NEW", Short: "Send prompts under several instructions, and print the answers side by side", Args: noArgs,
		Long: "Send each line of a file as a prompt with each of several API keys, and print the answers side by side.\n" +
			"Put a new version of Instructions into one environment first, such as test, and take a key of it and one of prod.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := required(cmd, "prompts", "model"); err != nil {
				return err
			}
			if len(keys) == 0 {
				return usagef("%s: --key-file is missing", cmd.CommandPath())
			}
			data, err := a.dataPlane(firstOf(url, a.streams.Getenv("BULKHEAD_URL")))
			if err != nil {
				return err
			}
			text, err := os.ReadFile(prompts)
			if err != nil {
				return err
			}
			t, secrets, all := output.NewTable("prompt"), make([]string, len(keys)), []map[string]string{}
			for i, file := range keys {
				secret, err := os.ReadFile(file)
				if err != nil {
					return err
				}
				secrets[i], t.Columns = strings.TrimSpace(string(secret)), append(t.Columns, filepath.Base(file))
			}
			lines := strings.Split(strings.TrimSpace(string(text)), "\n")
			for n, prompt := range lines {
				a.step(n+1, len(lines), fmt.Sprintf("prompt %d of %d", n+1, len(lines)))
				if prompt = strings.TrimSpace(prompt); prompt == "" {
					continue
				}
				body, err := json.Marshal(map[string]any{"model": model, "messages": []map[string]string{{"role": "user", "content": prompt}}})
				if err != nil {
					return fmt.Errorf("encode prompt: %w", err)
				}
				row := []string{prompt}
				answers := map[string]string{"prompt": prompt}
				for i, key := range secrets {
					r, raw, err := data.post(cmd.Context(), key, body, false)
					if err != nil {
						return err
					}
					var answer struct {
						Choices []struct{ Message struct{ Content string } }
					}
					said := r.String() // an error
					if err := json.Unmarshal(raw, &answer); err == nil && len(answer.Choices) > 0 {
						said = answer.Choices[0].Message.Content
					}
					answers[t.Columns[i+1]] = said
					row = append(row, output.Printable(strings.Join(strings.Fields(said), " ")))
				}
				t.Add(row...)
				all = append(all, answers)
			}
			return a.print(t, all)
		},
	}
	f := test.Flags()
	f.StringVar(&prompts, "prompts", "", "file with a prompt on each line (required)")
	f.StringVar(&model, "model", "", "model to ask (required)")
	f.StringArrayVar(&keys, "key-file", nil, "file with an API key; one for each column (required)")
	f.StringVar(&url, "url", "", "address of the data plane (default $BULKHEAD_URL)")
	return group("instructions", "Try instructions before they are in force", test)
}
