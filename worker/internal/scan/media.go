package scan

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// The token counts of media, from the vendors' documentation of their largest common models. If a provider's model
// counts differently, package tokens corrects its estimates from the usage that the model reports.
const (
	// estimatedTokensPerImage applies to an image of any size, because providers scale images down. Anthropic
	// counts width x height / 750, at most about 1,600. OpenAI's gpt-4o counts 85, plus 170 for each
	// of at most 8 tiles.
	estimatedTokensPerImage = 1600
	// tokensPerPDFPage applies to a page of a PDF file. Anthropic counts 1,500 to 3,000 for text and image.
	tokensPerPDFPage = 3000
	// Gemini counts 32 tokens per second of audio, and 263 more for video. OpenAI counts 10 for audio.
	audioTokensPerSecond = 32
	videoTokensPerSecond = 263 + audioTokensPerSecond
	// These bit rates are used to estimate the duration of a file that does not state its bit rate: 64 kbit/s for
	// speech and 1 Mbit/s for video.
	audioBytesPerSecond = 8000
	videoBytesPerSecond = 125_000
	// estimatedTokensPerRemoteFile applies to a document, audio or video that the provider fetches from a URL.
	estimatedTokensPerRemoteFile = 10 * tokensPerPDFPage
)

// isMediaKey reports whether the value of a key inside the prompt is or contains media.
func isMediaKey(key []byte) bool {
	switch string(key) {
	case "image_url", "image", "images", "source", "inline_data", "result", "b64_json",
		"input_audio", "audio", "audio_url", "video", "video_url", "file", "file_data", "file_url":
		return true
	}
	return false
}

// readMedia reads the value of a key for which isMediaKey is true.
func (s *scanner) readMedia(key []byte) *bulkhead.Error {
	if string(key) == "audio" && s.at('{') { // refers to an earlier audio response by its ID
		return s.readValueInRegion(inOptions)
	}
	s.tokenEstimateIfMediaURL = estimatedTokensPerRemoteFile
	if k := string(key); strings.Contains(k, "image") || k == "source" {
		s.tokenEstimateIfMediaURL = estimatedTokensPerImage
	}

	promptBytes, mediaTokens := s.summary.PromptBytes, s.summary.MediaTokens
	outerURLKey := s.mediaURLFieldName
	s.mediaURLFieldName = keyIfAcceptsURL(key)
	err := s.readValueInRegion(inMedia)
	s.mediaURLFieldName = outerURLKey

	if s.mediaIsText { // a source of type "text" in Anthropic's API is text, whatever it looks like
		s.summary.PromptBytes, s.summary.MediaTokens = promptBytes, mediaTokens
		s.mediaIsText = false
	}
	return err
}

// readMediaString reads a string inside a media value. If it is a file or a URL, its tokens are
// estimated from the type of media instead of from its length.
func (s *scanner) readMediaString() *bulkhead.Error {
	if s.mediaURLFieldName != nil {
		if err := s.checkMediaURL(s.mediaURLFieldName); err != nil {
			return err
		}
	}
	data, _, err := s.readRawString()
	if err != nil {
		return err
	}
	head := bytes.ReplaceAll(data[:min(len(data), 256)], []byte(`\/`), []byte("/")) // some encoders escape slashes
	switch at := bytes.Index(head, []byte(";base64,")); {
	case at > 0 && isDataURL(head):
		head = head[at+len(";base64,"):]
	case bytes.Contains(head[:min(len(head), 10)], []byte("://")):
		s.summary.HasMediaURLs = true
		tokens := s.tokenEstimateIfMediaURL
		if bytes.HasSuffix(bytes.ToLower(data), []byte(".pdf")) {
			tokens = estimatedTokensPerRemoteFile
		}
		s.summary.MediaTokens += tokens
		return nil
	}
	if n := estimateFileTokens(head, data); n > 0 {
		s.summary.MediaTokens += n
		s.summary.PromptBytes -= rawjson.UnescapedBytes(data)
	}
	return nil
}

// estimateFileTokens estimates the tokens of a base64-encoded file. It returns 0 if data is text or not a
// file. head is the start of data, without a data URL prefix.
func estimateFileTokens(head, data []byte) int64 {
	var file [48]byte
	n, _ := base64.StdEncoding.Decode(file[:], head[:min(len(head), 64)&^3]) // decoding stops at the first invalid byte
	if n < 12 {
		return 0
	}
	size := int64(len(data)) / 4 * 3
	switch kind := http.DetectContentType(file[:n]); {
	case strings.HasPrefix(kind, "image/"):
		return estimatedTokensPerImage
	case kind == "application/pdf":
		return tokensPerPDFPage * countPDFPages(data)
	case kind == "audio/wave" && n >= 32 && binary.LittleEndian.Uint32(file[28:]) > 0: // the byte rate in the WAV header
		return 1 + audioTokensPerSecond*size/int64(binary.LittleEndian.Uint32(file[28:]))
	case strings.HasPrefix(kind, "video/"):
		return 1 + videoTokensPerSecond*size/videoBytesPerSecond
	case strings.HasPrefix(kind, "audio/"), kind == "application/ogg", kind == "application/octet-stream" && size > 1024:
		return 1 + audioTokensPerSecond*size/audioBytesPerSecond
	}
	return 0
}

// countPDFPages returns an upper bound on the pages of a base64-encoded PDF file. It counts streams,
// because each page has at least one (ISO 32000-1, 7.8.2). The keyword "endstream" is never
// compressed, and has three base64 encodings, depending on its alignment.
func countPDFPages(data []byte) int64 {
	n := 0
	for _, end := range [...]string{"ZW5kc3RyZWFt", "ZHN0cmVh", "bmRzdHJl"} {
		n += bytes.Count(data, []byte(end))
	}
	return int64(max(n, 1))
}
