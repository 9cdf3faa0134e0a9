package scan_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// The table has every field with which the published APIs of OpenAI (openai-go 3.111) and Anthropic
// (anthropic-sdk-go 1.84) refer to a stored object.
func TestReferencesToObjectsStoredAtProviderAreDetected(t *testing.T) {
	for body, want := range map[string]string{
		// Responses: whole fields.
		`{"previous_response_id":"resp_1"}`:                            "previous_response_id",
		`{"conversation":"conv_1"}`:                                    "conversation",
		`{"conversation":{"id":"conv_1"}}`:                             "conversation",
		`{"prompt":{"id":"pmpt_1","variables":{"a":"b"}}}`:             "prompt",
		`{"background_options":{"continuation_id":"x"}}`:               "continuation_id",
		`{"prompt_cache_options":{"comparison_response_id":"resp_1"}}`: "comparison_response_id",
		// Responses: items.
		`{"input":[{"type":"item_reference","id":"msg_1"}]}`:                                                              "input",
		`{"input":[{"role":"user","content":"hi"},{"id":"msg_1"}]}`:                                                       "input",
		`{"input":[{"id":"msg_1","type":null}]}`:                                                                          "input",
		`{"input":[{"type":"reasoning","id":"rs_1","summary":[{"type":"summary_text","text":"s"}]}]}`:                     "input",
		`{"input":[{"id":"rs_1","type":"reasoning","summary":[],"encrypted_content":null,"content":[{"text":"t"}]}]}`:     "input",
		`{"input":[{"type":"image_generation_call","id":"ig_1","status":"completed","result":null}]}`:                     "input",
		`{"input":[{"type":"web_search_call","id":"ws_1","status":"completed"}]}`:                                         "input",
		`{"input":[{"role":"user","content":[{"type":"input_file","file_id":"file-1"}]}]}`:                                "file_id",
		`{"input":[{"role":"user","content":[{"type":"input_image","image_url":null,"file_id":"file-1"}]}]}`:              "file_id",
		`{"input":[{"type":"code_interpreter_call","id":"ci_1","code":"1","container_id":"cntr_1"}]}`:                     "container_id",
		`{"input":[{"type":"computer_call_output","call_id":"c","output":{"type":"computer_screenshot","file_id":"f"}}]}`: "file_id",
		`{"input":[{"type":"shell_call","call_id":"c","environment":{"type":"container_reference","container_id":"x"}}]}`: "container_id",
		// Responses: tools.
		`{"tools":[{"type":"file_search","vector_store_ids":["vs_1"]}]}`:                                   "vector_store_ids",
		`{"tools":[{"type":"code_interpreter","container":"cntr_1"}]}`:                                     "container",
		`{"tools":[{"type":"code_interpreter","container":{"type":"auto","file_ids":[ "file-1"]}}]}`:       "file_ids",
		`{"tools":[{"type":"image_generation","input_image_mask":{"file_id":"file-1"}}]}`:                  "file_id",
		`{"tools":[{"type":"shell","environment":{"type":"container_reference","container_id":"x"}}]}`:     "container_id",
		`{"tools":[{"type":"shell","environment":{"type":"container_auto","skills":[{"skill_id":"s"}]}}]}`: "skill_id",
		`{"tools":[{"type":"mcp","server_label":"a","tunnel_id":"t"}]}`:                                    "tunnel_id",
		// Chat.
		`{"messages":[{"role":"user","content":[{"type":"file","file":{"file_id":"file-1"}}]}]}`: "file_id",
		`{"messages":[{"role":"user","content":[{"type":"file","file":{"File\u005fID":"x"}}]}]}`: "File_ID",
		`{"messages":[{"role":"assistant","audio":{"id":"audio_1"}}]}`:                           "id",
		`{"audio":{"format":"wav","voice":{"id":"voice_1"}}}`:                                    "id",
		`{"extra_body":{"google":{"cached_content":"cachedContents/1"}}}`:                        "cached_content",
		// Messages.
		`{"container":"container_1"}`:                                                                                     "container",
		`{"container":{"id":"container_1"}}`:                                                                              "id",
		`{"container":{"skills":[{"type":"custom","skill_id":"skill_1"}]}}`:                                               "skill_id",
		`{"diagnostics":{"previous_message_id":"msg_1"}}`:                                                                 "previous_message_id",
		`{"messages":[{"role":"user","content":[{"type":"image","source":{"type":"file","file_id":"file_1"}}]}]}`:         "file_id",
		`{"messages":[{"role":"user","content":[{"type":"container_upload","file_id":"file_1"}]}]}`:                       "file_id",
		`{"messages":[{"role":"user","content":[{"type":"tool_result","content":[{"source":{"file_id":"file_1"}}]}]}]}`:   "file_id",
		`{"messages":[{"role":"assistant","content":[{"type":"thinking","thinking":"","signature":"x"}]}],"metadata":{}}`: "",
		// Similar fields that are not references.
		`{"previous_response_id":null,"conversation":null,"container":null,"prompt":"text","audio":null,"diagnostics":{"previous_message_id":null}}`:              "",
		`{"input":"previous_response_id","store":true,"user":"file_id"}`:                                                                                          "",
		`{"input":[{"type":"message","id":"msg_1","role":"assistant","status":"completed","content":[{"type":"output_text","text":"a"}]}]}`:                       "",
		`{"input":[{"type":"reasoning","id":"rs_1","summary":[],"encrypted_content":"x"}]}`:                                                                       "",
		`{"input":[{"type":"function_call","id":"fc_1","call_id":"c","name":"f","arguments":"{}"},{"type":"function_call_output","call_id":"c","output":"x"}]}`:   "",
		`{"messages":[{"role":"assistant","audio":null,"tool_calls":[{"id":"call_1","type":"function","function":{}}]},{"role":"tool","tool_call_id":"call_1"}]}`: "",
		`{"messages":[{"role":"assistant","content":[{"type":"tool_use","id":"toolu_1","input":{"file_id":"mine"}}]},{"content":[{"tool_use_id":"toolu_1"}]}]}`:   "",
		`{"tools":[{"type":"function","function":{"parameters":{"properties":{"file_id":{"type":"string"}}}}},{"input_schema":{"x_id":1}}]}`:                      "",
		`{"tools":[{"type":"code_interpreter","container":{"type":"auto","file_ids":[ ]}}],"metadata":{"user_id":"u","trace_id":"t"},"session_id":"s"}`:           "",
		`{"audio":{"format":"wav","voice":"alloy"},"client_metadata":{"thread_id":"t"}}`:                                                                          "",
	} {
		for _, ep := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Embeddings, bulkhead.Responses, bulkhead.Messages} {
			d, err := scan.Body([]byte(body), ep)
			verifiedByCaller := ep == bulkhead.Responses && want == scan.PreviousResponseID && d.StoredObjectField == ""
			if err != nil || (d.StoredObjectField != want && !verifiedByCaller) {
				t.Errorf("%s %s: reference %q, %v; want %q", ep, body, d.StoredObjectField, err, want)
			}
		}
	}
}

func TestJSONEscapesDoNotHideReferencesToObjectsStoredAtProvider(t *testing.T) {
	for _, item := range []string{
		`{"type":"reasoning","id":"rs_1","summary":[],"content":[{"type":"reasoning_text","text":"x"}]}`,
		`{"type":"reas\u006fning","id":"rs_1","summary":[],"content":[{"type":"reasoning_text","text":"x"}]}`,
		`{"type":"image_generation_call","id":"ig_1","revised_prompt":"a"}`,
	} {
		doc, err := scan.Body([]byte(`{"model":"m","input":[`+item+`]}`), bulkhead.Responses)
		if err != nil || doc.StoredObjectField != "input" {
			t.Errorf("%s: reference %q, %v", item, doc.StoredObjectField, err)
		}
	}
}
