# Source: https://cloud.google.com/vertex-ai/generative-ai/docs/model-reference/inference
title: Google Vertex AI
adapter: gemini
base_url: "https://{region}-aiplatform.googleapis.com/v1"
auth: google
cancel: generated
note: "The credential is the JSON key of a service account. Set options: {vertex: PROJECT/REGION}."
default_model: gemini-3.8-flash
