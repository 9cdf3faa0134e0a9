//go:build sdk

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/responses"
)

// The SDK can use stored responses, images, audio and moderation. Another tenant cannot retrieve the
// stored responses.
func TestOpenAISDKWorksWithMediaAndStoredResponses(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(serveNonChatAPIs))
	t.Cleanup(s.Close)
	n, tenant := sharedDevNode(t)
	key := n.createTenant(tenant, "{}", &testbed.Upstream{URL: s.URL})
	c, ctx := n.openAIClient(key.Key), context.Background()

	p := responses.ResponseNewParams{Model: "model", Input: responses.ResponseNewParamsInputUnion{OfString: openai.String("hi")}}
	first, err := c.Responses.New(ctx, p)
	requireNoError(t, err)
	p.PreviousResponseID = openai.String(first.ID)
	next, err := c.Responses.New(ctx, p)
	requireNoError(t, err)
	if next.PreviousResponseID != first.ID || first.ID == "resp_1" {
		t.Errorf("%s continues %s, want %s", next.ID, next.PreviousResponseID, first.ID)
	}
	got, err := c.Responses.Get(ctx, next.ID, responses.ResponseGetParams{})
	requireNoError(t, err)
	if got.ID != next.ID {
		t.Errorf("got %s, want %s", got.ID, next.ID)
	}
	_, err = c.Responses.Cancel(ctx, next.ID)
	requireNoError(t, err)
	_, err = c.Responses.InputItems.List(ctx, next.ID, responses.InputItemListParams{})
	requireNoError(t, err)
	requireNoError(t, c.Responses.Delete(ctx, next.ID))
	stranger := n.openAIClient(n.DevEnv["ACME_TEST_KEY"])
	var refused *openai.Error
	if _, err := stranger.Responses.Get(ctx, next.ID, responses.ResponseGetParams{}); !errors.As(err, &refused) || refused.StatusCode != 404 {
		t.Errorf("another tenant: %v", err)
	}

	image, err := c.Images.Generate(ctx, openai.ImageGenerateParams{Model: "model", Prompt: "a cat"})
	requireNoError(t, err)
	if image.Data[0].B64JSON != "QQ==" {
		t.Errorf("image %s", image.RawJSON())
	}
	speech, err := c.Audio.Speech.New(ctx, openai.AudioSpeechNewParams{Model: "model", Input: "hello"})
	requireNoError(t, err)
	audio, err := io.ReadAll(speech.Body)
	requireNoError(t, err)
	if len(audio) != 300_000 || speech.Header.Get("Content-Type") != "audio/mpeg" {
		t.Errorf("%d bytes of %s", len(audio), speech.Header.Get("Content-Type"))
	}
	recording := bytes.NewReader(bytes.Repeat([]byte{0xfe}, 200_000))
	text, err := c.Audio.Transcriptions.New(ctx, openai.AudioTranscriptionNewParams{Model: "model", File: recording})
	requireNoError(t, err)
	if text.Text != "200000 bytes" {
		t.Errorf("transcript %s", text.RawJSON())
	}
	input := openai.ModerationNewParamsInputUnion{OfString: openai.String("x")}
	moderation, err := c.Moderations.New(ctx, openai.ModerationNewParams{Model: "model", Input: input})
	requireNoError(t, err)
	if !moderation.Results[0].Flagged {
		t.Errorf("moderation %s", moderation.RawJSON())
	}
	if resp := n.post(key.Key, "deployments/model/moderations?api-version=1", `{"input":"x"}`); resp.Status != 200 {
		t.Errorf("Azure's path: %s", resp)
	}
}
