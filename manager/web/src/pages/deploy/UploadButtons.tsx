import { FolderUp, Upload } from "lucide-preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { Button } from "@/ui";

/** Takes the files that are chosen, or dropped anywhere on the page. */
export function UploadButtons({ onFiles }: { onFiles: (files: File[]) => void }) {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    function take(event: DragEvent): void {
      if (!event.dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      if (event.type === "drop") onFiles([...event.dataTransfer.files]);
    }
    const listening = new AbortController();
    addEventListener("dragover", take, { signal: listening.signal });
    addEventListener("drop", take, { signal: listening.signal });
    return () => listening.abort();
  }, [onFiles]);
  function choose(isFolder: boolean): void {
    if (!input.current) return;
    input.current.value = "";
    input.current.webkitdirectory = isFolder;
    input.current.click();
  }
  return (
    <>
      <input
        ref={input}
        type="file"
        multiple
        hidden
        onChange={(event) => onFiles([...(event.currentTarget.files ?? [])])}
      />
      <Button icon={Upload} onClick={() => choose(false)}>
        Add files
      </Button>
      <Button icon={FolderUp} onClick={() => choose(true)}>
        Add folder
      </Button>
    </>
  );
}
