package upstream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// authorize adds the credential that r selects to req. A signature covers the headers, so they must
// not change afterwards.
func (t *transport) authorize(ctx context.Context, req *http.Request, r Request) error {
	if r.Credential >= len(r.Provider.Credentials) {
		return nil
	}
	credential := &r.Provider.Credentials[r.Credential]
	switch {
	case credential.AccessKeyID != "":
		return signForAWS(ctx, req, r, credential)
	case credential.TokenURL != "":
		token, err := t.tokenSources[r.Credential].accessToken(ctx)
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	case r.Info.AuthHeader != "" && credential.Text != "": // a credential may consist of only a client certificate
		req.Header.Set(r.Info.AuthHeader, r.Info.AuthPrefix+credential.Text)
	}
	return nil
}

// signForAWS signs req with AWS Signature Version 4. The provider's option "region" overrides the
// region in the host name.
func signForAWS(ctx context.Context, req *http.Request, r Request, credential *control.Credential) error {
	keys := aws.Credentials{
		AccessKeyID:     credential.AccessKeyID,
		SecretAccessKey: credential.SecretAccessKey,
		SessionToken:    credential.SessionToken,
	}
	bodyHash := sha256.Sum256(r.HTTP.Body)
	service, region := parseAWSHost(req.URL.Hostname())
	region = cmp.Or(r.Provider.Options["region"], region)
	return v4.NewSigner().SignHTTP(ctx, keys, req, hex.EncodeToString(bodyHash[:]), service, region, time.Now())
}

// parseAWSHost returns the service and the region in a host name such as
// bedrock-runtime.eu-west-1.amazonaws.com. For other hosts it returns "bedrock" and no region.
func parseAWSHost(host string) (service, region string) {
	labels := strings.Split(host, ".")
	for i := 1; i < len(labels); i++ {
		label := labels[i]
		isRegion := strings.Count(label, "-") >= 2 && strings.ContainsAny(label[len(label)-1:], "0123456789")
		if isRegion {
			service, _, _ = strings.Cut(labels[i-1], "-runtime")
			return service, label
		}
	}
	return "bedrock", ""
}
