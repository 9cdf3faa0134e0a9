# Source: https://docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_ConverseStream.html
title: Amazon Bedrock
adapter: bedrock
base_url: "https://bedrock-runtime.{region}.amazonaws.com"
cancel: all
note: "The credential is a Bedrock API key. For IAM access keys, add auth: aws."
default_model: global.anthropic.claude-haiku-5-5
