package openai

import (
	"bytes"
	"net/url"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// endpoints is the read-only list of the endpoints that the adapter serves.
var endpoints = [...]bulkhead.Endpoint{
	bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Embeddings, bulkhead.Responses, bulkhead.Messages,
	"responses/input_tokens", bulkhead.Response, bulkhead.Response + "/cancel", bulkhead.Response + "/input_items",
	"images/generations", "images/edits", "audio/speech", "audio/transcriptions", "audio/translations", "moderations", bulkhead.Rerank,
}

// forwardNonJSON returns the upstream request for a multipart form, or for a request without a
// body that refers to a stored response.
func forwardNonJSON(c *provider.Call) (*provider.Request, error) {
	header, err := upstreamHeader(c)
	if err != nil {
		return nil, err
	}
	r := &provider.Request{Method: c.Method, Header: header, Body: c.Body, ContentType: c.ContentType}
	r.Path = "/" + strings.Replace(string(c.Endpoint), "{id}", url.PathEscape(c.ID), 1)
	if c.ContentType == "" {
		return r, nil
	}
	var model rawjson.Edit
	err = provider.EachFormPart(c.Body, c.ContentType, func(p provider.FormPart) error {
		if p.Name == "model" {
			model = rawjson.Edit{Start: p.Start, End: p.End, Text: c.Model}
		}
		return nil
	})
	if model.End == 0 { // an Azure client names the model in the path, so add the part
		boundary, _, _ := bytes.Cut(c.Body, []byte("\r\n"))
		model.Text = string(boundary) + "\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\n" + c.Model + "\r\n"
	}
	r.Body = rawjson.Splice(c.Body, []rawjson.Edit{model})
	return r, err
}
