<?php

// Laravel middleware that checks each request with stint. See docs/reference/frameworks.md#laravel.

namespace App\Http\Middleware;

use Closure;
use Illuminate\Http\Request;
use Illuminate\Http\Response;
use Illuminate\Support\Facades\Log;
use Illuminate\Support\Facades\Redis;
use RedisException;

class Limited
{
    public function handle(Request $request, Closure $next)
    {
        try {
            $stint = Redis::connection('stint')->client();
            [$status, $pairs, $body, $waitMs] = $stint->rawCommand('CHECK', 'api', $this->address($request), 1)
                ?: throw new RedisException($stint->getLastError()); // phpredis returns false for an error reply
        } catch (RedisException $error) {
            Redis::purge('stint'); // or the next request would read this one's late reply
            Log::warning('not limited: '.$error->getMessage());
            return $next($request);
        }
        $headers = array_column(array_chunk($pairs, 2), 1, 0);
        if ($status !== 200) {
            return new Response($body, $status, $headers);
        }
        usleep($waitMs * 1000); // the delay of a leaky bucket
        return tap($next($request), fn ($response) => $response->headers->add($headers));
    }

    private function address(Request $request): string
    {
        $ip = preg_replace('/^::ffff:(?=\d+\.)/i', '', $request->ip());
        return str_contains($ip, ':') ? inet_ntop(str_pad(substr(inet_pton($ip), 0, 8), 16, "\0")).'/64' : $ip;
    }
}
