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

// The tokens of media, as the vendors' documents give them for their largest usual
// models. Where a target counts otherwise, its answers teach the worker.
const (
	// pictureTokens is for a picture of any size, which providers scale down: Anthropic
	// (vision) says width x height / 750 after that, at most some 1,600; OpenAI
	// (images and vision, gpt-4o in high detail) 85 and 170 for each of at most 8 tiles.
	pictureTokens = 1600
	// pageTokens is for a page of a PDF file: Anthropic (PDF support) says 1,500 to
	// 3,000, for its text and its picture.
	pageTokens = 3000
	// soundTokens and videoTokens are for a second: Gemini (understand and count tokens)
	// says 32, and 263 for the pictures of a video. OpenAI counts 10 for sound.
	soundTokens, videoTokens = 32, 263 + 32
	// soundRate and videoRate are the bytes of a second where a file does not tell:
	// speech in 64 kbit/s, video in 1 Mbit/s.
	soundRate, videoRate = 8000, 125_000
	// remoteTokens is for a document, sound or video that the provider fetches from an address.
	remoteTokens = 10 * pageTokens
)

// isMediaKey reports whether a key inside the prompt holds media, or an object or list
// with media.
func isMediaKey(key []byte) bool {
	switch string(key) {
	case "image_url", "image", "images", "source", "inline_data", "result", "b64_json",
		"input_audio", "audio", "audio_url", "video", "video_url", "file", "file_data", "file_url":
		return true
	}
	return false
}

// media reads the value of such a key.
func (s *scanner) media(key []byte) *bulkhead.Error {
	if string(key) == "audio" && s.at('{') { // an earlier answer, by its id
		return s.valueIn(inOptions)
	}
	s.remote = remoteTokens
	if k := string(key); strings.Contains(k, "image") || k == "source" {
		s.remote = pictureTokens
	}
	text, tokens, was := s.doc.PromptBytes, s.doc.MediaTokens, s.link
	s.link = link(key)
	err := s.valueIn(inMedia)
	s.link = was
	if s.plain { // Anthropic's source of type text: it is one, whatever it looks like
		s.doc.PromptBytes, s.doc.MediaTokens, s.plain = text, tokens, false
	}
	return err
}

// medium reads a string inside media. What it holds counts by what it is, and no longer
// by its length, unless it is text.
func (s *scanner) medium() *bulkhead.Error {
	if s.link != nil {
		if err := s.address(s.link); err != nil {
			return err
		}
	}
	data, _, err := s.str()
	if err != nil {
		return err
	}
	head := bytes.ReplaceAll(data[:min(len(data), 256)], []byte(`\/`), []byte("/")) // some encoders escape it
	switch at := bytes.Index(head, []byte(";base64,")); {
	case at > 0 && len(head) > 5 && bytes.EqualFold(head[:5], []byte("data:")):
		head = head[at+len(";base64,"):]
	case bytes.Contains(head[:min(len(head), 10)], []byte("://")):
		s.doc.HasMediaURLs = true
		tokens := s.remote
		if bytes.HasSuffix(bytes.ToLower(data), []byte(".pdf")) {
			tokens = remoteTokens
		}
		s.doc.MediaTokens += tokens
		return nil
	}
	if n := tokensOf(head, data); n > 0 {
		s.doc.MediaTokens += n
		s.doc.PromptBytes -= rawjson.UnescapedBytes(data)
	}
	return nil
}

// tokensOf returns the tokens of a file in base64, 0 if it is text or no file. head is
// its beginning.
func tokensOf(head, data []byte) int64 {
	var file [48]byte
	n, _ := base64.StdEncoding.Decode(file[:], head[:min(len(head), 64)&^3]) // what is no base64 ends early
	if n < 12 {
		return 0
	}
	size := int64(len(data)) / 4 * 3
	switch kind := http.DetectContentType(file[:n]); {
	case strings.HasPrefix(kind, "image/"):
		return pictureTokens
	case kind == "application/pdf":
		return pageTokens * pages(data)
	case kind == "audio/wave" && n >= 32 && binary.LittleEndian.Uint32(file[28:]) > 0: // its bytes a second
		return 1 + soundTokens*size/int64(binary.LittleEndian.Uint32(file[28:]))
	case strings.HasPrefix(kind, "video/"):
		return 1 + videoTokens*size/videoRate
	case strings.HasPrefix(kind, "audio/"), kind == "application/ogg", kind == "application/octet-stream" && size > 1024:
		return 1 + soundTokens*size/soundRate
	}
	return 0
}

// pages returns an upper bound of the pages of a PDF file in base64: its streams, of
// which each page has at least one (ISO 32000-1, 7.8.2). The word that ends a stream is
// never compressed. It looks different at each of three places in a group of base64.
func pages(data []byte) int64 {
	n := 0
	for _, end := range [...]string{"ZW5kc3RyZWFt", "ZHN0cmVh", "bmRzdHJl"} {
		n += bytes.Count(data, []byte(end))
	}
	return int64(max(n, 1))
}
