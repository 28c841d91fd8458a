import type { ErrorDetail } from "@proto/types_pb";

/** A call that failed. `code` is gRPC's name for the status, such as "NOT_FOUND". */
export class ApiError extends Error {
  constructor(
    readonly code: string,
    message: string,
    readonly detail?: ErrorDetail,
  ) {
    super(message);
  }

  /** Whether the same call may succeed in a moment. */
  get isTransient(): boolean {
    return this.code === "UNAVAILABLE" || this.code === "DEADLINE_EXCEEDED";
  }
}

/** Turn anything that was thrown into an ApiError. */
export function asApiError(thrown: unknown): ApiError {
  if (thrown instanceof ApiError) return thrown;
  return new ApiError("UNKNOWN", thrown instanceof Error ? thrown.message : String(thrown));
}
