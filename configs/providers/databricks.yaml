# Source: https://docs.databricks.com/aws/en/machine-learning/model-serving/score-foundation-models
title: Databricks
adapter: openai
base_url: "https://{workspace}/serving-endpoints"
note: "Model names are the names of serving endpoints."
