# Each response of the mock model has 1,000 tokens, which cost $1 here. The budget covers three of them.
model_list:
- model_name: budgeted
  litellm_params: {model: openai/mock, api_base: os.environ/MOCK_URL, api_key: mock, input_cost_per_token: 0.001, output_cost_per_token: 0.001}
- model_name: plain
  litellm_params: {model: hosted_vllm/mock, api_base: os.environ/MOCK_URL, api_key: mock, input_cost_per_token: 0.001, output_cost_per_token: 0.001}
router_settings:
  num_retries: 0
  provider_budget_config:
    openai: {budget_limit: 2.5, time_period: 1d}
general_settings: # DOCUMENTED
  custom_auth: callers.authenticate
